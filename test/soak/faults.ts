import assert from "node:assert/strict";
import { join } from "node:path";
import { lockHolder } from "../../src/linux/kernel/index.ts";
import type { TestLab } from "../cli/lab/test-lab.ts";
import { limitMemory, pool } from "../e2e/cluster/memory-pressure.ts";
import type { TestNode } from "../e2e/cluster/test-cluster.ts";
import { until } from "../e2e/until.ts";
import type { Storage } from "./storage.ts";

export interface Fault {
  readonly name: string;
  /** Whether it restarts the node's daemon, which would hide a leak. */
  readonly restartsDaemon: boolean;
  /** Injects the fault, and returns a function that ends it, if it needs one. */
  inject(
    lab: TestLab,
    node: TestNode,
    others: readonly TestNode[],
    storage: Storage,
  ): Promise<(() => unknown) | undefined>;
}

/** Returns false if the node doesn't run the program. */
async function kill(lab: TestLab, { name }: TestNode, program: string): Promise<boolean> {
  return (await lab.run("exec", name, "busybox", "killall", "-KILL", program)).status === 0;
}

/** Leaves the node 1 GB, which a container keeps using up. The kernel may kill any container's process. */
async function exhaustMemory(lab: TestLab, node: TestNode): Promise<() => Promise<void>> {
  const daemon = daemonPid(lab, node);
  const kills = () => node.metric("memory_oom_kills_total");
  const before = await kills();
  const lift = limitMemory(lab.nodes.find(({ name }) => name === node.name) ?? assert.fail(), 1e9);
  await node.ok("run", "-d", "--name", "pool", "--restart", "always", "--rootfs", "/", "sh", "-c", pool);
  return async () => {
    await until("the node runs out of memory", async () => (await kills()) > before);
    await node.ok("rm", "-f", "pool");
    lift();
    assert.equal(daemonPid(lab, node), daemon);
  };
}

export const faults: readonly Fault[] = [
  {
    name: "daemon crash",
    restartsDaemon: true,
    inject: (lab, { name }) => lab.ok("kill", name).then(() => () => lab.ok("start", name)),
  },
  {
    name: "daemon restart",
    restartsDaemon: true,
    inject: (lab, { name }) => lab.ok("exec", name, "weft", "down").then(() => () => lab.ok("start", name)),
  },
  {
    name: "power cut",
    restartsDaemon: true,
    async inject(_lab, node, _others, storage) {
      await storage.cutPower(node);
      return () => storage.powerOn(node);
    },
  },
  {
    name: "power cut under the database",
    restartsDaemon: true,
    async inject(_lab, node, _others, storage) {
      await storage.move(node);
      await storage.cutPower(node);
      return () => storage.powerOn(node);
    },
  },
  ...(["source", "target"] as const).map(
    (role): Fault => ({
      name: `power cut on the ${role} of a volume move`,
      restartsDaemon: true,
      async inject(_lab, node, others, storage) {
        const other = storage.pick(others);
        const [source, target] = role === "source" ? [node, other] : [other, node];
        await storage.move(source);
        const { outcome } = await storage.startMove(target);
        await storage.cutPower(node);
        return async () => {
          await storage.powerOn(node);
          console.log(`  ${await outcome}`);
        };
      },
    }),
  ),
  {
    name: "full disk",
    restartsDaemon: false,
    inject: async (_lab, node, _others, storage) => storage.fill(node),
  },
  {
    name: "full disk under the database",
    restartsDaemon: false,
    async inject(_lab, node, _others, storage) {
      await storage.move(node);
      return storage.fill(node);
    },
  },
  {
    name: "memory pressure",
    restartsDaemon: false,
    inject: (lab, node) => exhaustMemory(lab, node),
  },
  {
    name: "memory pressure under the database",
    restartsDaemon: false,
    async inject(lab, node, _others, storage) {
      await storage.move(node);
      return exhaustMemory(lab, node);
    },
  },
  {
    name: "frozen daemon",
    restartsDaemon: false,
    async inject(lab, node) {
      const pid = daemonPid(lab, node);
      process.kill(pid, "SIGSTOP");
      return () => process.kill(pid, "SIGCONT");
    },
  },
  {
    name: "etcd crash",
    restartsDaemon: false,
    async inject(lab, node, others) {
      for (const one of [node, ...others]) if (await kill(lab, one, "etcd")) return undefined;
      return assert.fail("no node runs etcd");
    },
  },
  {
    name: "database crash",
    restartsDaemon: false,
    async inject(lab, node, others) {
      for (const one of [node, ...others]) await kill(lab, one, "postgres");
      return undefined;
    },
  },
  {
    name: "task crashes",
    restartsDaemon: false,
    inject: (lab, node) => kill(lab, node, "sh").then(() => undefined),
  },
  ...[1, 3].map(
    (count): Fault => ({
      name: `partition from ${count} of 3 nodes`,
      restartsDaemon: false,
      async inject(lab, node, others) {
        for (const other of others.slice(0, count)) await lab.ok("cut", node.name, other.name);
        return () => lab.ok("heal");
      },
    }),
  ),
  {
    name: "packet loss",
    restartsDaemon: false,
    async inject(lab, node, others) {
      for (const other of others) await lab.ok("loss", node.name, other.name, "20%");
      return () => lab.ok("heal");
    },
  },
  {
    name: "drain",
    restartsDaemon: false,
    async inject(lab, { name }) {
      const set = (to: string) =>
        lab.ok("exec", "node1", "weft", "node", "update", "--availability", to, name);
      await set("drain");
      return () => set("active");
    },
  },
];

export function daemonPid(lab: TestLab, { name }: TestNode): number {
  return (
    lockHolder(join(lab.dir, "nodes", name, "weft/lock")) ?? assert.fail(`the daemon on ${name} has exited`)
  );
}
