import assert from "node:assert/strict";
import { test } from "node:test";
import { formatPeerPath, type PeerStatus } from "../../../src/cluster/index.ts";
import { newId, parseAddress, systemRandom } from "../../../src/core/index.ts";
import { wireguardFindings } from "../../../src/diagnostics/index.ts";
import { nodeRecord } from "../../cluster/manager/node-fixture.ts";

const named = (hostname: string) => nodeRecord(newId(systemRandom), { hostname });
const endpoint = { address: parseAddress("2001:db8::1"), port: 51820 };
const peer = (hostname: string, fields: Partial<PeerStatus>): PeerStatus => ({
  node: named(hostname),
  ...{ relay: undefined, isUp: true, activeEndpoint: undefined, endpoints: [endpoint], ...fields },
});
const peers = [
  peer("a", {}),
  peer("b", { relay: named("a") }),
  peer("c", { isUp: false, activeEndpoint: endpoint }),
  peer("d", { isUp: false }),
];

test("distinguishes a peer whose daemon is unresponsive from a peer that is unreachable", () => {
  assert.deepEqual(wireguardFindings([]), []);
  assert.deepEqual(
    wireguardFindings(peers).map(({ Level, Found }) => `${Level}: ${Found}`),
    [
      "ok: connected peers: 1 direct, b via relay a",
      "warning: WireGuard on c is responding, but no probes are arriving from its weft daemon",
      "warning: no traffic received from d at [2001:db8::1]:51820, either directly or via a relay",
    ],
  );
});

test("shows a peer as 'silent' when neither probe replies nor WireGuard packets arrive", () => {
  const byRelay = peer("e", { relay: named("a"), isUp: false, activeEndpoint: endpoint });
  assert.deepEqual([...peers, byRelay].map(formatPeerPath), [
    "direct",
    "relay a",
    "direct",
    "direct (silent)",
    "relay a (silent)",
  ]);
});

test("warns that quorum is at risk when traffic between two managers is relayed by a third manager", () => {
  const manager = (name: string) => ({ ...named(name), role: "manager" }) as const;
  const warns = (node: PeerStatus["node"], relay: PeerStatus["relay"], isManager: boolean) =>
    wireguardFindings([peer("", { node, relay })], isManager).some(({ Found }) => Found.includes("quorum"));
  assert.ok(warns(manager("b"), manager("a"), true));
  assert.ok(!warns(manager("b"), manager("a"), false));
  assert.ok(!warns(manager("b"), named("a"), true));
  assert.ok(!warns(named("b"), manager("a"), true));
});

test("warns that a worker with no reachable peers may have been removed from the cluster", () => {
  const warnsOfRemoval = (some: readonly PeerStatus[], isManager = false) =>
    wireguardFindings(some, isManager).some(({ Found }) => Found.includes("removed"));
  assert.deepEqual(
    [warnsOfRemoval(peers.slice(3)), warnsOfRemoval(peers.slice(3), true), warnsOfRemoval(peers.slice(2))],
    [true, false, false],
  );
});
