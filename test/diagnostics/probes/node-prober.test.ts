import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterNode } from "../../../src/cluster/index.ts";
import { lossText, NodeProber, probeFeature } from "../../../src/diagnostics/index.ts";
import type { ProbeResults } from "../../../src/diagnostics/probes/probe-results.ts";
import { MemoryCluster } from "../../cluster/simulation/memory-cluster.ts";
import { testJobs } from "../../core/job-fixture.ts";

/** Creates a cluster with fake probes. Add a direction such as `host1>host2` to `blocked` to block it. */
async function probingCluster(size: number) {
  const cluster = new MemoryCluster("probes", [probeFeature]);
  for (let count = 0; count < size; count++) await cluster.add();
  const { clock } = cluster.hosts[0]?.node.manager ?? assert.fail();
  const blocked = new Set<string>();
  const receivedAt = new Map<string, number>();
  const sent: string[] = [];
  const probesOf = (own: string) => ({
    probe: async ({ hostname }: { readonly hostname: string }): Promise<ProbeResults> => {
      const [forward, reverse] = [`${own}>${hostname}`, `${hostname}>${own}`];
      sent.push(forward);
      if (!blocked.has(forward)) receivedAt.set(forward, clock.monotonic());
      const isLost = blocked.has(forward) || blocked.has(reverse);
      await clock.sleep(isLost ? 1000 : 1);
      const tunnel = isLost
        ? ({ echo: "silent", tunnelTcp: "silent" } as const)
        : ({ echo: 1, tunnelTcp: "accepted" } as const);
      return {
        ...tunnel,
        encryptedEcho: undefined,
        gossipPing: "answered",
        gossipTcp: "accepted",
        manager: undefined,
        isAlive: true,
      };
    },
    lastSeen: ({ hostname }: { readonly hostname: string }) => receivedAt.get(`${hostname}>${own}`),
    close: () => {},
  });
  const probers = cluster.hosts.map(
    ({ node, controller, name }) =>
      new NodeProber({ node, controller, clock, hostNetns: "" }, testJobs(clock), () => probesOf(name)),
  );
  const lossesAt = (number: number) => {
    const { records }: ClusterNode = cluster.hosts[number - 1]?.node ?? assert.fail();
    return probers[number - 1]
      ?.losses()
      .map((loss) => lossText(records, loss))
      .sort();
  };
  return { cluster, closed: blocked, sent, lossesAt };
}

test("reports a blocked VXLAN port between two nodes until the port is unblocked", async () => {
  const { cluster, closed: blocked, lossesAt } = await probingCluster(4);
  blocked.add("host2>host3");
  await cluster.time.run(25_000);
  const lost = ["4789/udp from host2 to host3 is blocked"];
  assert.deepEqual([1, 2, 3, 4].map(lossesAt), [lost, lost, lost, []]);
  blocked.add("host3>host2");
  await cluster.time.run(40_000);
  assert.deepEqual(lossesAt(1), ["4789/udp between host2 and host3 is blocked"]);
  blocked.clear();
  await cluster.time.run(5000);
  assert.deepEqual([1, 2, 3].map(lossesAt), [[], [], []]);
});

test("does not report a port as blocked after a single lost probe", async () => {
  const { cluster, closed: blocked, sent, lossesAt } = await probingCluster(3);
  await cluster.time.run(1000);
  blocked.add("host2>host3");
  for (sent.length = 0; !sent.includes("host2>host3"); ) await cluster.time.run(100);
  blocked.clear();
  for (let step = 0; step < 30; step++)
    assert.deepEqual(await cluster.time.run(100).then(() => lossesAt(2)), []);
  blocked.add("host2>host3");
  await cluster.time.run(25_000);
  await cluster.hosts[1]?.powerOff();
  await cluster.time.run(60_000);
  assert.deepEqual(lossesAt(1), []);
});

test("probes eight peers per round, rotating through all of them", async () => {
  const { cluster, sent } = await probingCluster(11);
  await cluster.time.run(1000);
  sent.length = 0;
  await cluster.time.run(41_000);
  const own = sent.filter((one) => one.startsWith("host1>"));
  assert.deepEqual([own.length, new Set(own).size], [16, 10]);
});
