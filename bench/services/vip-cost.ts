import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { TestLab } from "../../test/cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../test/containers/runtime/busybox-root.ts";
import { TestNode } from "../../test/e2e/cluster/test-cluster.ts";
import { figureOf, interleave, type ServiceFigure } from "./figure.ts";

const replicas = 200;

/** Measures what a VIP adds to the daemon's cost of starting a large service. Each run uses a fresh node. */
export async function vipCostFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  const [withVip, without] = await interleave(Math.ceil(rounds / 2), ["vip", "dnsrr"], startService);
  const figure = (work: string, unit: ServiceFigure["unit"], key: "cpuSeconds" | "heapMb") =>
    figureOf(
      work,
      unit,
      withVip.map((run) => run[key]),
      without.map((run) => run[key]),
    );
  return [
    figure(`start ${replicas} tasks with a VIP vs. without: daemon CPU time`, "s", "cpuSeconds"),
    figure("  daemon heap", "MB", "heapMb"),
  ];
}

async function startService(endpointMode: string) {
  const lab = new TestLab();
  try {
    await lab.ok("up", "--nodes", "1");
    const [node] = lab.nodes.map((one) => new TestNode(lab, one));
    if (node === undefined) throw new Error("the lab has no nodes");
    makeBusyboxRoot(join(lab.dir, "nodes", node.name));
    const inspector = await restartWithInspector(lab, node);
    await node.ok("network", "create", "-d", "overlay", "--subnet", "10.9.0.0/21", "app");
    const pid = Number(/weft\.sock.*pid=(\d+)/.exec(await node.exec("ss", "-xlp"))?.[1]);
    const before = cpuSecondsOf(pid);
    const options = `--replicas ${replicas} --network app --endpoint-mode ${endpointMode} --stop-signal KILL`;
    await node.ok(
      ...`service create --detach --name big ${options} --rootfs /var/lib/rootfs sleep 1000000`.split(" "),
    );
    const deadline = AbortSignal.timeout(900_000);
    while ((await node.client.tasks("big")).filter(({ State }) => State === "running").length < replicas)
      await delay(2000, undefined, { signal: deadline });
    return { cpuSeconds: cpuSecondsOf(pid) - before, heapMb: await heapMbOf(node, inspector) };
  } finally {
    await lab.remove();
  }
}

/** Sums the user and system time of a process and its exited children (fields 14 to 17 in proc_pid_stat(5)). */
function cpuSecondsOf(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").replace(/.*\) /, "").split(" ");
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) / 100, 0);
}

const inspectorClient = `
  const socket = new WebSocket(process.argv[1]);
  socket.onopen = () => socket.send(JSON.stringify({ id: 1, method: "HeapProfiler.collectGarbage" }));
  socket.onmessage = ({ data }) => {
    const { id, result } = JSON.parse(data);
    if (id === 1) socket.send(JSON.stringify({ id: 2, method: "Runtime.getHeapUsage" }));
    else process.stdout.write(String(result.usedSize), () => process.exit());
  };`;

/** Returns the URL of the daemon's inspector, which is only reachable in the node's namespace. */
async function restartWithInspector(lab: TestLab, { name, pid }: TestNode): Promise<string> {
  await lab.ok("exec", name, "sh", "-c", "weft down && NODE_OPTIONS=--inspect=0 weft up");
  const [url] = /ws:\S+/.exec(readFileSync(`/proc/${pid}/root/run/weft/daemon.log`, "utf8")) ?? [];
  if (url === undefined) throw new Error("the daemon did not open its inspector");
  return url;
}

async function heapMbOf(node: TestNode, inspector: string): Promise<number> {
  return (
    Number(await node.exec(process.execPath, "--experimental-websocket", "-e", inspectorClient, inspector)) /
    1e6
  );
}
