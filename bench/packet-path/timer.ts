/** Runs timer.c, which explains the method. It is written in C so that call overhead can't dilute ratios. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { repositoryDir } from "../../test/support/fixture-file.ts";
import { ownNetns, runProgram } from "../../test/support/peers/programs.ts";

/** The kinds of traffic. The last two leave thousands of conntrack entries behind. */
export const allModes = ["tcp", "udp", "bulk", "http", "connect", "flows"] as const;

export type Mode = (typeof allModes)[number];

/** A route between two network namespaces. Paths to the same server need different listen ports. */
export interface Path {
  readonly clientNetns: string;
  readonly serverNetns: string;
  /** The IPv4 address and port that the client connects to. */
  readonly address: string;
  readonly port: number;
  readonly listenPort: number;
}

const binary = join(repositoryDir(), "dist/timer");
const httpServer = fileURLToPath(new URL("./http-server.ts", import.meta.url));
const roundsPerRun = 30;

/** Builds the binary that {@link timePaths} runs. */
export async function compileTimer(): Promise<void> {
  const source = join(repositoryDir(), "bench/packet-path/timer.c");
  await runProgram(ownNetns, "gcc", ["-O2", "-o", binary, source]);
}

/**
 * Returns one sample per round for each path, in µs per operation. Every run opens new sockets, which evens
 * out differences in hash buckets and memory layout. Throws if a path doesn't carry traffic.
 */
export async function timePaths(
  paths: readonly (Path & { readonly name: string })[],
  mode: Mode,
  runs: number,
): Promise<readonly (readonly number[])[]> {
  const input = paths
    .map(({ clientNetns, serverNetns, address, port, listenPort, name }) =>
      [clientNetns, serverNetns, address, port, listenPort, name].join("\t"),
    )
    .join("\n");
  const isSlow = mode === "flows"; // one round takes seconds
  const args = [mode, String(isSlow ? 11 : roundsPerRun), process.execPath, httpServer];
  const rounds: (readonly string[])[] = [];
  for (let run = 0; run < (isSlow ? 1 : runs); run++) {
    const output = await runProgram(ownNetns, binary, args, { input, timeoutMs: 300_000 });
    for (const line of output.trim().split("\n")) rounds.push(line.split(" "));
  }
  return paths.map((_, column) => rounds.map((round) => Number(round[column])));
}
