import { spawn } from "node:child_process";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { inNetnsAt } from "../../src/linux/kernel/index.ts";
import { printed } from "../../test/support/peers/programs.ts";
import { type DnsTarget, knownName } from "./peer.ts";

/** Per-query latencies in ms, in order, and the number of queries that timed out after a second. */
export interface QueryLatencies {
  readonly lost: number;
  readonly latenciesMs: readonly number[];
}

/** Sends sequential queries to a server from a child process while `work` runs. */
export async function queryWhile(peer: DnsTarget, work: () => Promise<unknown>): Promise<QueryLatencies> {
  const program = fileURLToPath(new URL("./asker-program.ts", import.meta.url));
  const child = inNetnsAt(peer.netns, () =>
    spawn(process.execPath, [program, peer.server, knownName], { stdio: ["ignore", "pipe", "inherit"] }),
  );
  const output = text(child.stdout);
  try {
    await printed(child, "ready", 10_000);
    await work();
  } finally {
    child.kill("SIGTERM");
  }
  return JSON.parse((await output).replace("ready\n", "")) as QueryLatencies; // trusted output
}
