import { once } from "node:events";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { until } from "../test/e2e/until.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { timed, timingOf } from "./measure.ts";

export const tracePart = "trace";

/** Times the cluster-wide diagnostic commands, and measures the effect of tracing on throughput. */
export async function traces(): Promise<ClusterScaleFigures> {
  const lab = new TestLab();
  try {
    await lab.ok("up", "--wireguard=false"); // encryption would hide a small loss of throughput
    const [one, two] = lab.nodes.map((node) => new TestNode(lab, node));
    if (one === undefined || two === undefined) throw new Error("too few lab nodes");
    await one.ok("network", "create", "-d", "overlay", "app");
    await until("the network has propagated to node2", async () =>
      (await two.ok("network", "ls")).includes(" app "),
    );
    const run = (node: TestNode, name: string, ...command: readonly string[]) =>
      node.ok("run", "-d", "--name", name, "--network", "app", "-w", "/", "--rootfs", "/", ...command);
    await run(one, "a", "sleep", "1000");
    await run(two, "b", "busybox", "httpd", "-f");
    const [a, b] = [await one.container("a"), await two.container("b")];
    const server = b.start("iperf3", ["--server", "--forceflush"], { stdio: ["ignore", "pipe", "ignore"] });
    if (server.stdout !== null) await once(server.stdout.resume(), "data");
    const gbits = async () =>
      JSON.parse(await a.exec("iperf3", "--json", "--time", "2", "--client", b.address("ipv4"))).end
        .sum_received.bits_per_second / 1e9;
    const time = async (...args: readonly string[]) =>
      `${(await timed(9, () => one.weft(...args), 1)).medianMs.toFixed(0)} ms`;
    const throughput = async () => {
      const rates: number[] = [];
      for (let round = 0; round < 5; round++) rates.push(await gbits());
      return `${timingOf(rates).medianMs.toFixed(2)} Gbit/s`;
    };

    const figures: Record<string, string> = { "TCP between two nodes, before any trace": await throughput() };
    figures["weft version, for comparison"] = await time("version");
    figures["weft trace across two nodes"] = await time("trace", "a", "b:80");
    figures["weft node ping"] = await time("node", "ping");
    figures["TCP between two nodes, after the traces"] = await throughput();
    await two.exec(
      "nft",
      "table inet cut { chain in { type filter hook input priority 0; udp dport 4789 drop; }; }",
    );
    figures["weft trace with a dropped probe"] = await time("trace", "a", "b:80");
    await b.end();
    return figures;
  } finally {
    await lab.remove();
  }
}
