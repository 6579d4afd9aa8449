import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { WeftError } from "../../../src/core/index.ts";
import { toEtcd } from "../../../src/core/store/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { clusterFindings } from "../../../src/diagnostics/doctor/cluster-findings.ts";
import { clusterSchema, formatVersion } from "../../../src/migrations/index.ts";
import { front, ServiceFixture } from "../simulation/service-fixture.ts";

const formatKey = toEtcd("store/format");

/** Starts three managers on an etcd that has the previous format and an older leader. */
async function upgradedBesideOlderLeader(t, migrate = () => {}) {
  t.mock.method(clusterSchema.migrations.at(-1), "migrate", migrate);
  const fixture = await ServiceFixture.create(3, 3);
  await fixture.serve("web", { Replicas: 3 });
  const { history } = fixture.host(1).etcd.running;
  const write = (...success) => history.transact({ compare: [], success });
  for (const host of fixture.cluster.hosts) await host.kill();
  await fixture.pass(6); // until the leader's lease expires
  write(
    { request_put: { key: formatKey, value: toEtcd(`format ${formatVersion - 1}`) } },
    { request_put: { key: toEtcd("leader"), value: "" } },
  );
  const revision = history.revision;
  for (const host of fixture.cluster.hosts) await fixture.cluster.during(host.start());
  await fixture.pass(10);
  const stopOlderLeader = () => write({ request_delete_range: { key: toEtcd("leader") } });
  return { fixture, history, revision, stopOlderLeader };
}

test("upgraded managers write nothing while an older one leads, and then migrate once", async (t) => {
  const { fixture, history, revision, stopOlderLeader } = await upgradedBesideOlderLeader(t, (transaction) =>
    transaction.put("migrations", (transaction.get("migrations") ?? 0) + 1),
  );
  const { node } = fixture.host(1);
  const tasks = fixture.tasks();
  assert.equal(history.revision, revision);
  assert.throws(() => node.manager, { code: "UPGRADE_PENDING" });
  const problems = clusterFindings(await fixture.cluster.during(node.health())).filter(
    ({ Level }) => Level === "problem",
  );
  assert.deepEqual(
    problems.map(({ Reason }) => Reason),
    ["cluster-upgrade/pending"],
  );
  assert.equal((await new HostCluster(node).nodes({})).length, 3);
  await assert.rejects(fixture.cluster.during(node.restore(new Uint8Array(), {})), {
    code: "CLUSTER_IN_USE",
  });

  stopOlderLeader();
  await fixture.pass(2);
  assert.equal(history.revision, revision + 1, "another older manager has time to take over");
  await fixture.pass(10);
  for (const host of fixture.cluster.hosts) assert.equal(host.node.manager.store.get("migrations"), 1);
  assert.deepEqual([fixture.tasks(), fixture.statusOf(2)], [tasks, "ready"]);
  const copy = gunzipSync(fixture.cluster.hosts.find(({ etcd }) => etcd.backup).etcd.backup).toString();
  assert.ok(copy.startsWith(`{"format":"weft cluster ${formatVersion - 1}"`));
  assert.deepEqual([copy.includes('"web"'), copy.includes('"migrations"')], [true, false]);
});

test("a migration whose result is invalid changes nothing, and commands say why", async (t) => {
  const { fixture, history, revision, stopOlderLeader } = await upgradedBesideOlderLeader(t, (transaction) =>
    transaction.put("nodes/1", {}),
  );
  stopOlderLeader();
  await fixture.pass(10);
  assert.equal(history.revision, revision + 1);
  assert.throws(() => fixture.manager, {
    message: /cannot migrate .* record nodes\/1 .* Nothing was changed/,
  });
});

test("a migration waits until there is space for its copy", async (t) => {
  const { fixture, history, revision, stopOlderLeader } = await upgradedBesideOlderLeader(t);
  const fail = () => {
    throw new WeftError("DISK_FULL", "full");
  };
  for (const { etcd } of fixture.cluster.hosts)
    Object.defineProperty(etcd, "backup", { set: fail, configurable: true });
  stopOlderLeader();
  await fixture.pass(10);
  assert.equal(history.revision, revision + 1);
  delete fixture.host(2).etcd.backup;
  await fixture.pass(10);
  assert.equal(fixture.statusOf(1), "ready");
});

test("a manager neither reads nor writes records that a newer version has migrated", async () => {
  const fixture = await ServiceFixture.create(3, 3);
  const { cluster } = fixture;
  const { history } = fixture.host(1).etcd.running;
  const put = (key, value) => ({ request_put: { key: toEtcd(key), value: toEtcd(value) } });
  history.transact({
    compare: [],
    success: [
      put("store/entries/new", "1"),
      put("store/format", `format ${formatVersion + 1}`),
      put("store/commit", "id"),
    ],
  });
  const { revision } = history;
  const creating = fixture.host(1).node.networks.create({ ...front, name: "back" });
  await assert.rejects(cluster.during(creating), { code: "NO_QUORUM" });
  assert.deepEqual([fixture.manager.store.get("new"), history.revision], [undefined, revision]);

  await fixture.host(1).kill();
  await cluster.during(fixture.host(1).start());
  await fixture.pass(2);
  assert.throws(() => fixture.manager, { code: "SCHEMA_NEWER" });
});
