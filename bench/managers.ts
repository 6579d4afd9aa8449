import { TestLab } from "../test/cli/lab/test-lab.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { etcdPid, killManager, leaderFirst } from "../test/e2e/cluster/test-managers.ts";
import { until } from "../test/e2e/until.ts";
import { type ClusterScaleFigures, daemonsOf, memoryOf } from "./cluster-scale.ts";
import { timed, timingOf } from "./measure.ts";

export const managersPart = "managers";

let lastAddress = 256;

/** Returns an address that isn't preallocated to any node, so it must be requested from a manager. */
function nextAddress(): string {
  lastAddress++;
  return `10.9.${lastAddress >> 8}.${lastAddress & 255}`;
}

/** Compares one-manager and three-manager clusters, and measures leader failover time. */
export async function severalManagers(): Promise<ClusterScaleFigures> {
  const [single, triple] = [new TestLab(), new TestLab()];
  try {
    const workers = [await workerOf(single, 1), await workerOf(triple, 3)] as const;
    const times: [number[], number[]] = [[], []];
    for (let round = 0; round < 60; round++)
      for (const at of [0, 1] as const) {
        const create = () =>
          workers[at].client.createContainer({ Networks: [{ Network: "app", IPv4Address: nextAddress() }] });
        times[at].push((await timed(1, create, 0)).medianMs);
      }
    const [one, three] = times.map((all) => `${timingOf(all.slice(10)).medianMs.toFixed(1)} ms`);
    const managers = triple.nodes.slice(0, 3).map((node) => new TestNode(triple, node));
    const memory = (pid = 0) => `${memoryOf(pid).toFixed(0)} MB`;
    return {
      "container with a manager-allocated address, 1 manager | 3 managers": `${one} | ${three}`,
      "manager daemon memory, 1 manager | 3 managers": `${memory(daemonsOf(single)[0])} | ${memory(daemonsOf(triple)[0])}`,
      "memory per etcd member": managers.map((node) => memory(etcdPid(triple, node))).join(", "),
      "weft run after the leader was killed": await failoverTime(triple, managers, workers[1], "killed"),
      "weft run after the leader was partitioned": await failoverTime(
        triple,
        managers,
        workers[1],
        "cut off",
      ),
    };
  } finally {
    await Promise.all([single.remove(), triple.remove()]);
  }
}

/** Creates a five-node lab with an overlay network, and returns the last node. */
async function workerOf(lab: TestLab, managers: number): Promise<TestNode> {
  await lab.ok("up", "--nodes", "5", "--managers", String(managers));
  const [manager, , , , worker] = lab.nodes.map((node) => new TestNode(lab, node));
  if (manager === undefined || worker === undefined) throw new Error("too few lab nodes");
  await manager.ok("network", "create", "-d", "overlay", "--subnet", "10.9.0.0/22", "app");
  await until(
    "the network has propagated to the worker",
    async () => (await worker.client.networks({ filters: { name: ["app"] } })).length > 0,
  );
  return worker;
}

/** Times `weft run --ip` right after the leader fails. Returns the median and maximum of several runs. */
async function failoverTime(
  lab: TestLab,
  managers: readonly TestNode[],
  worker: TestNode,
  loss: "killed" | "cut off",
): Promise<string> {
  const seconds: number[] = [];
  for (let round = 0; round < (loss === "killed" ? 5 : 10); round++) {
    const [leader, ...others] = await leaderFirst(managers);
    if (loss === "killed") killManager(lab, leader);
    else
      await leader.exec(
        "nft",
        "add table inet cut; add chain inet cut in { type filter hook input priority 0; policy drop; }; add chain inet cut out { type filter hook output priority 0; policy drop; }",
      );
    const run = () =>
      worker.ok("run", "-d", "--network", "app", "--ip", nextAddress(), "-w", "/", "--rootfs", "/", "true");
    seconds.push((await timed(1, run, 0)).medianMs / 1000);
    await leaderFirst(others);
    await (loss === "killed" ? lab.ok("start", leader.name) : leader.exec("nft", "delete table inet cut"));
  }
  return `${timingOf(seconds).medianMs.toFixed(1)} s, max ${Math.max(...seconds).toFixed(1)} s`;
}
