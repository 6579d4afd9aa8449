import assert from "node:assert/strict";
import { join } from "node:path";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../test/containers/runtime/busybox-root.ts";
import { addPodman, shell } from "../test/e2e/cluster/engines.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import type { Comparison } from "./peers/compare.ts";
import { Samples } from "./peers/row.ts";

export const podmanNetworksPart = "podman-networks";

/** The networks to compare, as [table column, network name]: weft's and a native Podman bridge. */
const networks = [
  ["weft", "app"],
  ["podman", "own"],
] as const;

/** Compares connect and disconnect latency on weft and native networks, using Debian's Podman. */
export async function podmanNetworks(rounds: number): Promise<Comparison> {
  const lab = new TestLab();
  try {
    await lab.ok("up", "--nodes", "1", "--no-cluster");
    const [found] = lab.nodes;
    assert.ok(found !== undefined);
    const node = new TestNode(lab, found);
    makeBusyboxRoot(join(lab.dir, "nodes", node.name));
    await addPodman(lab, node);
    await node.ok("network", "create", "app");
    const run = (line: string) => shell(lab, node, line);
    await run("podman network create own && podman network create base");
    const rows = await measure(run, rounds * 4);
    const weft = await node.ok("version", "--format", "{{.Client.Version}}");
    return { versions: { weft, podman: await run("podman version --format '{{.Client.Version}}'") }, rows };
  } finally {
    await lab.remove();
  }
}

async function measure(run: (line: string) => Promise<string>, rounds: number) {
  const connected = new Samples("connect a running container to another network", "ms");
  const disconnected = new Samples("disconnect it", "ms");
  await run("podman run --detach --name box --network base box sleep 100000");
  for (let round = 0; round <= rounds; round++)
    for (const [who, network] of round % 2 === 0 ? networks : networks.toReversed())
      for (const [samples, verb] of [
        [connected, "connect"],
        [disconnected, "disconnect"],
      ] as const) {
        // Time the command on the node, since entering the node's namespaces would double the result.
        const ns = await run(
          `start=$(date +%s%N); podman network ${verb} ${network} box && echo $(($(date +%s%N) - start))`,
        );
        if (round > 0) samples.add(who, Number(ns) / 1e6);
      }
  await run("podman rm --force --time 0 box");
  return [connected.row(), disconnected.row()];
}
