import { fileURLToPath } from "node:url";
import { type RunningProgram, runProgram, startServer } from "../../test/support/peers/programs.ts";
import type { TrafficPath } from "./lan.ts";

/** Ports of the iperf3 and web servers. Each is published on the same host port. */
export const [streamPort, webPort] = [5201, 8080];
/** Duration of each measurement. */
const seconds = 2;
/** Number of concurrent connections. */
const connections = 32;

const webServer = fileURLToPath(new URL("./http-server.js", import.meta.url));

export function startWebServer(netns: string, port: number): Promise<RunningProgram> {
  return startServer(netns, process.execPath, [webServer, String(port)], "listening");
}

/** Starts iperf3 and the web server. Every implementation uses these, so only the network differs. */
export async function startServers(netns: string): Promise<readonly RunningProgram[]> {
  const args = ["--server", "--forceflush", "--port", String(streamPort)];
  const stream = await startServer(netns, "iperf3", args, "Server listening");
  try {
    return [stream, await startWebServer(netns, webPort)];
  } catch (error) {
    await stream.stop();
    throw error;
  }
}

/** Returns single-stream TCP throughput in Gbit/s, measured at the server. */
export async function streamRate({ client, address }: TrafficPath): Promise<number> {
  const args = [
    "--client",
    address,
    "--port",
    String(streamPort),
    "--time",
    String(seconds),
    "--json",
    "--connect-timeout",
    "5000",
  ];
  const { end, error } = JSON.parse(await runProgram(client, "iperf3", args)) as IperfReport;
  if (error !== undefined) throw new Error(`iperf3 at ${address}: ${error}`);
  return end.sum_received.bits_per_second / 1e9;
}

/** The subset of `iperf3 --json` output used here. */
interface IperfReport {
  /** Set on failure, even though iperf3 exits with code 0. */
  readonly error?: string;
  readonly end: { readonly sum_received: { readonly bits_per_second: number } };
}

/** Returns the HTTP requests per second measured by wrk. Throws if any request fails. */
export async function requestRate({ client, address }: TrafficPath, keepAlive: boolean): Promise<number> {
  const header = keepAlive ? [] : ["--header", "Connection: close"];
  const load = ["--threads", "1", "--connections", String(connections), "--duration", `${seconds}s`];
  const url = `http://${address}:${webPort}/`;
  const report = await runProgram(client, "wrk", [...load, ...header, url]);
  const [, rate] = /^Requests\/sec:\s+([\d.]+)$/m.exec(report) ?? [];
  if (rate === undefined || /Socket errors|Non-2xx/.test(report))
    throw new Error(`wrk at ${address}: ${report}`);
  return Number(rate);
}

/** Starts a web server on `port` in `netns`, and throws if the client can't reach it. */
export async function assertReachable(
  { client, address }: TrafficPath,
  netns: string,
  port: number,
): Promise<void> {
  const server = await startWebServer(netns, port);
  try {
    const answer = await runProgram(client, "busybox", ["wget", "-qO-", `http://${address}:${port}/`]);
    if (answer !== "ok") throw new Error(`unexpected response from ${address}:${port}: ${answer}`);
  } finally {
    await server.stop();
  }
}
