import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { defaultLifetime, validityOf } from "../../../src/cluster/certificates/index.ts";
import { startTime } from "../simulation/daemon-life.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const day = 86_400_000;

/** Asserts that every node is ready and has a certificate that a correct clock could have issued. */
function assertHealthy(fixture: ServiceFixture): void {
  const now = fixture.manager.clock.now();
  for (const [at, host] of fixture.cluster.hosts.entries()) {
    const { expires } = validityOf(new X509Certificate(host.node.records.joined.credentials.certificate));
    assert.deepEqual([fixture.statusOf(at + 1), host.failingJobs()], ["ready", []], host.name);
    assert.ok(expires > now && expires <= now + defaultLifetime, `${host.name}: ${new Date(expires)}`);
  }
}

for (const [whose, managers, wrong] of [
  ["the only manager's", 1, 1],
  ["a worker's", 1, 2],
  ["the leader's", 3, 1],
] as const)
  for (const [how, offset] of [
    ["30 years ahead", 30 * 365 * day],
    ["in 1970", -startTime],
  ] as const)
    test(`recovers after a join and a CA rotation while ${whose} clock was ${how}`, async () => {
      const fixture = await ServiceFixture.create(managers + 1, managers);
      await fixture.serve("web", { Replicas: 2 });
      const tasks = fixture.tasks().flat();
      fixture.host(wrong).clockOffset = offset;
      await fixture.pass(6);
      await fixture.cluster.add();
      await fixture.cluster.during(fixture.manager.rotation.advanceCa(true));
      await fixture.pass(10);
      fixture.host(wrong).clockOffset = 0;
      await fixture.pass(20);
      assertHealthy(fixture);
      assert.deepEqual([fixture.tasks().flat(), fixture.manager.rotation.awaitedNodes()], [tasks, undefined]);
    });

test("a node that was down needs no token for a certificate issued by a slow clock", async () => {
  const fixture = await ServiceFixture.create(2);
  fixture.host(1).clockOffset = -startTime;
  await fixture.cluster.during(fixture.manager.rotation.advanceCa(true));
  await fixture.pass(5);
  await fixture.host(2).stop("shutdown");
  fixture.host(1).clockOffset = 0;
  await fixture.cluster.during(fixture.host(2).start());
  await fixture.pass(15);
  assertHealthy(fixture);
});

/** Returns a cluster whose worker has just come back from 100 days of downtime. */
async function afterLongPause() {
  const fixture = await ServiceFixture.create(2);
  const { cluster, manager } = fixture;
  const id = fixture.idOf(2);
  await cluster.during(manager.updateNode(id, { labels: { disk: "ssd" } }));
  await fixture.host(2).stop("shutdown");
  for (const host of cluster.hosts) host.clockOffset = 100 * day;
  await cluster.during(fixture.host(2).start());
  await fixture.pass(15);
  const address = { host: fixture.host(1).address, port: 2377 };
  const join = (token?: string) => cluster.during(fixture.host(2).node.join({ token, manager: address }));
  return { fixture, id, join, token: manager.authority.joinToken("worker") };
}

test("a node whose certificate expired while it was down returns with a token, as the same node", async () => {
  const { fixture, id, join, token: revoked } = await afterLongPause();
  assert.match(fixture.statusOf(2), /^down: the node's certificate expired .* weft cluster join-token/);
  const token = await fixture.cluster.during(fixture.manager.authority.rotateToken("worker"));
  await assert.rejects(join(), { code: "CERTIFICATE_EXPIRED" });
  await assert.rejects(join(revoked), { code: "JOIN_TOKEN_REJECTED" });
  assert.equal((await join(token)).node, id);
  await fixture.pass(6);
  assertHealthy(fixture);
  assert.deepEqual(fixture.host(2).node.records.own?.labels, { disk: "ssd" });
});

test("a token does not bring back a removed node", async () => {
  const { fixture, id, join, token } = await afterLongPause();
  await fixture.cluster.during(fixture.manager.removeNode(id));
  await assert.rejects(join(token), { code: "NODE_REMOVED" });
});
