import assert from "node:assert/strict";
import { test } from "node:test";
import { SilentHosts, type SilentHostsInit } from "../../../src/cluster/liveness/silent-hosts.ts";
import type { NodeRecord } from "../../../src/cluster/records/records.ts";

const node = { id: "node", address: "host" } as NodeRecord; // SilentHosts reads only these fields, as plain strings

/**
 * Returns the first state after `up` of an unresponsive node's host, and when it is reached. `replies` sets how
 * the host and its container respond to probes.
 */
function verdict(replies: Readonly<Record<string, string>>, Reason?: string, intervalMs = 500): string {
  let now = 0;
  const since = (happened: boolean) => (happened ? now : Number.NEGATIVE_INFINITY);
  const fake: unknown = {
    records: {
      fabric: { times: { restartGrace: 60_000 } },
      shutdownNotices: new Map(Reason ? [[node.id, { Reason }]] : []),
      networks: [{}],
    },
    controller: { remotes: () => [{ node: node.id, names: ["box"], addresses: ["container"] }] },
    clock: { monotonic: () => now },
    probes: {
      probe: (_: string, { address }: { address: string }) => ({
        replied: since(address in replies),
        accepted: since(replies[address] === "accepts"),
        refusedSince: Number.POSITIVE_INFINITY,
      }),
    },
  };
  const hosts = new SilentHosts(fake as SilentHostsInit); // as above
  while (hosts.check([node]).length === 0) now += intervalMs;
  const state = hosts.stateOf(node.id);
  assert.deepEqual(hosts.check([node]), []);
  assert.deepEqual(hosts.check([]), [node.id]);
  assert.equal(hosts.stateOf(node.id), "up", "the node is alive in gossip again");
  return `${state} after ${now / 1000} s`;
}

test("considers a host down only if it ignores probes or its grace period expires", () => {
  const cases = [
    [{}, undefined, "down after 3 s"],
    [{}, "restart", "down after 3 s"],
    [{ host: "accepts" }, undefined, "down after 60.5 s"],
    [{ host: "refuses" }, "restart", "down after 60.5 s"],
    [{ host: "refuses" }, "shutdown", "unconfirmed after 3 s"],
    [{ host: "refuses" }, undefined, "unconfirmed after 3 s"],
    [{ host: "refuses", container: "refuses" }, undefined, "down after 60.5 s"],
    [{ container: "refuses" }, undefined, "down after 3 s"],
  ] as const;
  for (const [replies, reason, expected] of cases)
    assert.equal(verdict(replies, reason), expected, JSON.stringify([replies, reason]));
});

test("a slow observer sends as many probes as a fast one before giving up on a host", () => {
  assert.equal(verdict({}, undefined, 5000), "down after 30 s");
});
