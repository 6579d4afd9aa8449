// A client that uses a real C library's resolver, and gives each attempt 10 s. Run it as a container's command,
// stop the container to let the last attempts finish, and pass its logs to `readAttempts`.
import { join } from "node:path";
import { repositoryDir } from "./fixture-file.ts";
import { ownNetns, runProgram } from "./peers/programs.ts";

export const libcs = ["glibc", "musl"] as const;
export type Libc = (typeof libcs)[number];

const compilers: Readonly<Record<Libc, string>> = { glibc: "gcc", musl: "musl-gcc" };

/** Builds a static client for each C library into a root filesystem. */
export async function installLibcClients(rootfs: string): Promise<void> {
  const source = join(repositoryDir(), "test/support/libc-client.c");
  for (const libc of libcs)
    await runProgram(ownNetns, compilers[libc], [
      "-static",
      "-o",
      join(rootfs, `bin/${libc}-client`),
      source,
    ]);
}

/**
 * Returns the client's command. It tries each target once per interval, until SIGTERM or `count` rounds. A target
 * is `NAME` (lookup only), `tcp://NAME:PORT` or `http://NAME[:PORT][/PATH]`.
 */
export function libcClient(
  libc: Libc,
  targets: readonly string[],
  { count = 6000, intervalMs = 100 } = {},
): readonly string[] {
  return [`/bin/${libc}-client`, String(count), String(intervalMs), ...targets];
}

export interface Attempts {
  readonly count: number;
  /** Counts keyed by "TARGET RESULT". The result is the address, or the first line of an HTTP body. */
  readonly results: Readonly<Record<string, number>>;
  /** Counts keyed by "TARGET ERROR". */
  readonly failures: Readonly<Record<string, number>>;
  readonly slowestMs: number;
}

/** Summarizes the client's output. */
export function readAttempts(output: string): Attempts {
  const lines = [...output.matchAll(/^(ok|failed) (\d+) (.*)$/gm)];
  const results: Record<string, number> = {};
  const failures: Record<string, number> = {};
  let slowestMs = 0;
  for (const [, outcome, ms, key = ""] of lines) {
    const counts = outcome === "ok" ? results : failures;
    counts[key] = (counts[key] ?? 0) + 1;
    slowestMs = Math.max(slowestMs, Number(ms));
  }
  return { count: lines.length, results, failures, slowestMs };
}
