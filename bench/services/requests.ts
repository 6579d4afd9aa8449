import { runProgram } from "../../test/support/peers/programs.ts";
import { startWebServer, webPort } from "../peers/traffic.ts";
import { figureOf, interleave, type ServiceFigure } from "./figure.ts";
import { addMember, measured, setServices, withServiceHost } from "./service-host.ts";

/** Compares HTTP requests through a VIP with direct requests to the service's only task. */
export function requestFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost(async (host) => {
    await setServices(host, 1);
    const task = await addMember(host, "task");
    await task.endpoint.setBackend({ service: measured.service, weight: 1 });
    // Use a separate client per path, so neither is affected by the other's closed connections.
    const paths = [
      { client: (await addMember(host, "by-vip")).netns, address: measured.vip },
      { client: (await addMember(host, "direct")).netns, address: task.address },
    ] as const;
    const server = await startWebServer(task.netns, webPort);
    try {
      const kept = await interleave<RequestPath, LoadResult>(2 * rounds, paths, (path) =>
        load(path, "keep-alive"),
      );
      const closed = await interleave<RequestPath, LoadResult>(2 * rounds, paths, (path) =>
        load(path, "close"),
      );
      const column = ([vip, direct]: typeof kept, key: keyof LoadResult) =>
        [vip.map((one) => one[key]), direct.map((one) => one[key])] as const;
      return [
        figureOf("requests through a VIP, vs. direct", "per second", ...column(kept, "rate")),
        figureOf("p99 request latency", "ms", ...column(kept, "p99Ms")),
        figureOf("new connections through a VIP, vs. direct", "per second", ...column(closed, "rate")),
      ];
    } finally {
      await server.stop();
    }
  });
}

export interface RequestPath {
  readonly client: string;
  readonly address: string;
}

export interface LoadResult {
  readonly rate: number;
  readonly p99Ms: number;
}

/** Runs wrk for one second. */
export async function load(
  { client, address }: RequestPath,
  connection: "keep-alive" | "close",
): Promise<LoadResult> {
  const options = ["--threads", "1", "--connections", "32", "--duration", "1s", "--latency"];
  const request = ["--header", `Connection: ${connection}`, `http://${address}:${webPort}/`];
  const report = await runProgram(client, "wrk", [...options, ...request]);
  const [, rate] = /^Requests\/sec:\s+([\d.]+)$/m.exec(report) ?? [];
  const [, p99, unit] = /^\s+99%\s+([\d.]+)(us|ms)/m.exec(report) ?? [];
  if (rate === undefined || p99 === undefined || /Socket errors|Non-2xx/.test(report))
    throw new Error(`wrk at ${address}: ${report}`);
  return { rate: Number(rate), p99Ms: Number(p99) / (unit === "us" ? 1000 : 1) };
}
