import assert from "node:assert/strict";
import { test } from "node:test";
import { SilentHosts, type SilentHostsInit } from "../../../src/cluster/liveness/silent-hosts.ts";
import type { NodeRecord } from "../../../src/cluster/records/records.ts";

const node = { id: "node", address: "host" } as NodeRecord; // SilentHosts reads only these fields, as plain strings

/**
 * Returns the seconds until an unresponsive node is declared dead. `replies` sets how its host and container
 * respond to probes.
 */
function secondsUntilDead(replies: Readonly<Record<string, string>>, Reason?: string): number {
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
        answered: since(address in replies),
        accepted: since(replies[address] === "accepts"),
        refusedSince: Number.POSITIVE_INFINITY,
      }),
    },
  };
  const hosts = new SilentHosts(fake as SilentHostsInit); // as above
  while (!hosts.check([node])) now += 1000;
  assert.ok(hosts.isDead(node.id) && !hosts.check([node]));
  hosts.check([]);
  assert.ok(!hosts.isDead(node.id), "the node is alive in gossip again");
  return now / 1000;
}

test("delays removing an unresponsive node's DNS names if the node's containers appear to be running", () => {
  const cases = [
    [{}, undefined, 3],
    [{}, "restart", 3],
    [{ host: "accepts" }, undefined, 61],
    [{ host: "refuses" }, "restart", 61],
    [{ host: "refuses" }, "shutdown", 3],
    [{ host: "refuses" }, undefined, 3],
    [{ host: "refuses", container: "refuses" }, undefined, 61],
    [{ container: "refuses" }, undefined, 3],
  ] as const;
  for (const [replies, reason, seconds] of cases)
    assert.equal(secondsUntilDead(replies, reason), seconds, JSON.stringify([replies, reason]));
});
