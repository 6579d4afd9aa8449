import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { whyRelayIsNeeded } from "../../../src/cluster/membership/relays.ts";
import { type Id, newId, parseAddress, systemRandom } from "../../../src/core/index.ts";
import { HostCluster } from "../../../src/daemon/operations/host-cluster.ts";
import { nodeRecord } from "../manager/node-fixture.ts";
import { natAt } from "../wireguard/memory-wireguard.ts";
import { type Fixture, idOf, pathsOf, wgTest } from "../wireguard/wireguard-fixture.ts";

/**
 * Returns the reason why the first node is needed as a relay, or undefined if it isn't needed. Each argument
 * describes a node as `ROLE ADDRESS`. Append `silent` if the node is unreachable, or `seen` if peers see it
 * at the NAT address 203.0.113.1.
 */
function whyNeeded(...texts: readonly string[]): string | undefined {
  const nodes = texts.map((text, index) => {
    const [role, named = ""] = text.split(" ");
    const address = parseAddress(named);
    return nodeRecord(newId(systemRandom), {
      hostname: `host${index + 1}`,
      role: role === "manager" ? "manager" : "worker",
      ...(role === "relay" && { isRelay: true }),
      wireguard: { key: "", port: 51820, address, addresses: [address] },
    });
  });
  const is = (id: Id, word: string) => texts[nodes.findIndex((node) => node.id === id)]?.includes(word);
  return whyRelayIsNeeded(nodes[0] ?? assert.fail(), {
    nodes,
    seenAt: (id) => (is(id, "seen") ? { address: natAt(1).address, port: 1 } : undefined),
    isAlive: (id) => !is(id, "silent"),
  });
}

test("a node that relays WireGuard traffic can be removed only if another relay is equally reachable", () => {
  const rows: readonly (readonly [leaving: string, staying: string, isNeeded: boolean])[] = [
    ["manager 192.0.2.1", "manager 192.0.2.2", false],
    ["manager 192.0.2.1", "relay 2001:db8::2", false],
    ["manager 192.0.2.1", "worker 192.0.2.2", true],
    ["manager 192.0.2.1", "manager 192.0.2.2 silent", true],
    ["relay 192.0.2.1", "manager 192.0.2.2 seen", true],
    ["relay 192.0.2.1", "manager 203.0.113.1 seen", false],
    ...["10.0.0.2", "172.31.0.2", "192.168.0.2", "100.127.0.2", "fd00::2"].map(
      (address) => ["relay 192.0.2.1", `manager ${address}`, true] as const,
    ),
    ["relay 10.0.0.1", "manager 10.0.0.2", false],
    ["relay 10.0.0.1", "manager 10.0.0.2 seen", true],
    ["relay 10.0.0.1 seen", "manager 10.0.0.2 silent", false],
    ["worker 192.0.2.1", "manager 10.0.0.2 seen", false],
  ];
  for (const [leaving, staying, isNeeded] of rows) {
    assert.equal(
      whyNeeded(leaving, staying, "worker 10.0.0.3") !== undefined,
      isNeeded,
      `${leaving}, ${staying}`,
    );
    assert.equal(whyNeeded(leaving, staying), undefined, "a single node needs no relay");
  }
});

test("removing a WireGuard relay while a node is offline requires a manager with a public IP address", () => {
  const nodes = ["relay 192.0.2.1", "relay 192.0.2.2", "worker 10.0.0.3 silent"];
  assert.match(whyNeeded(...nodes, "manager 10.0.0.4") ?? "", /^node host3 is unreachable/);
  assert.equal(whyNeeded(...nodes, "manager 192.0.2.4"), undefined);
});

/** Adds a public manager, plus a manager and a worker behind separate NATs. */
async function withOnePublicHost(s: Fixture) {
  const hosts = [
    await s.add(),
    await s.add(() => natAt(1), { role: "manager" }),
    await s.add(() => natAt(2)),
  ] as const;
  await s.pass(5);
  return hosts;
}

wgTest("removing the only public relay requires --force", async (s, cluster) => {
  const [open, manager, worker] = await withOnePublicHost(s);
  const operations = new HostCluster(manager.node);
  const rejects = (command: Promise<void>, advice: string) =>
    assert.rejects(cluster.during(command), new RegExp(`some nodes may depend on host1\\. .*${advice}`));
  await rejects(operations.updateNode("host1", { Role: "worker" }), "--relay host1 first");
  await cluster.during(operations.updateNode("host1", { Relay: true, Role: "worker" }));
  await s.pass(10);
  await rejects(operations.updateNode("host1", { Relay: false }), "--relay NODE");
  await rejects(open.node.leave({ force: false }), "--force");
  assert.ok(s.connects(manager, worker));
  await open.stop("shutdown");
  await s.pass(5);
  await rejects(operations.removeNode("host1", { force: false }), "--force");
  await cluster.during(operations.removeNode("host1", { force: true }));
});

wgTest("keeps quorum when the only public manager leaves with --force", async (s, cluster) => {
  const [open, manager] = await withOnePublicHost(s);
  await cluster.during(open.node.leave({ force: true }));
  await s.pass(15);
  assert.deepEqual([manager.node.hasQuorum, manager.node.records.nodes.length], [true, 2]);
});

wgTest("restore keeps a previous manager as a relay only if nodes depend on it", async (s, cluster) => {
  const [open, manager, worker] = await withOnePublicHost(s);
  const spare = await s.add(() => natAt(3), { role: "manager" });
  const lost = await s.add();
  await s.setRelay(lost);
  await s.pass(5);
  const operations = new HostCluster(manager.node);
  const Backup = (await cluster.during(operations.backupCluster().then(buffer))).toString("base64");
  await lost.powerOff();
  for (const host of [open, spare]) await host.kill();
  const { Warnings } = await cluster.during(operations.restoreCluster({ Backup }));
  assert.equal(Warnings?.length, 1);
  assert.match(String(Warnings), /^previous manager host1 is still a relay.* --force host1$/);
  await s.pass(30);
  assert.deepEqual(worker.node.wireguard.relays, [1, 2, 5]);
  assert.equal(manager.node.manager.statusOf(idOf(worker)).state, "ready");
});

wgTest("fails over to a relay whose daemon is stopped, even after another relay is added", async (s) => {
  const [manager, late, stopped] = [await s.add(), await s.add(() => natAt(3)), await s.add()];
  const [one, other] = [await s.add(() => natAt(1)), await s.add(() => natAt(2))];
  await s.setRelay(stopped);
  await stopped.stop();
  await s.setRelay(late);
  await manager.powerOff();
  assert.ok((await s.secondsUntilConnected(one, other)) <= 8);
  assert.equal(pathsOf(one).host5, "relay host3");
});

/** Adds two public relay workers, plus a manager and a worker behind separate NATs. */
async function withTwoPublicRelays(s: Fixture) {
  const [one, manager, worker] = await withOnePublicHost(s);
  const other = await s.add();
  for (const relay of [one, other]) await s.setRelay(relay);
  await s.cluster.during(manager.node.setRole(idOf(one), "worker"));
  await s.pass(10);
  return { one, other, manager, worker };
}

wgTest("only one of two public relays can leave when both try concurrently", async (s, cluster) => {
  const { one, other, manager, worker } = await withTwoPublicRelays(s);
  await cluster.during(Promise.allSettled([one, other].map(({ node }) => node.leave({ force: false }))));
  assert.equal(manager.node.manager.nodes().length, 3);
  assert.ok((await s.secondsUntilConnected(manager, worker)) < 30);
});

wgTest("the last live relay cannot change its port, and disabling it requires force", async (s, cluster) => {
  const { one, other, manager } = await withTwoPublicRelays(s);
  await one.powerOff();
  await s.pass(30);
  const moving = other.node.join({ manager: { host: manager.address, port: 2377 }, wireguardPort: 4000 });
  await assert.rejects(cluster.during(moving), /new port to all nodes, but host1 is unreachable/);
  const unmark = (Force: boolean) =>
    cluster.during(new HostCluster(manager.node).updateNode("host4", { Relay: false, Force }));
  await assert.rejects(unmark(false), /all other relays are unreachable/);
  await unmark(true);
});

wgTest("--force demotes a manager that is needed as a relay", async (s, cluster) => {
  const [, manager] = await withOnePublicHost(s);
  await cluster.during(new HostCluster(manager.node).updateNode("host1", { Role: "worker", Force: true }));
  assert.deepEqual(manager.node.wireguard.relays, [2]);
});
