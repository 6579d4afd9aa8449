import { once } from "node:events";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openDescriptor } from "../../src/core/index.ts";
import { spawnIn } from "../../test/support/peers/programs.ts";
import { type DnsTarget, knownName } from "./peer.ts";

/** Load parameters, named after the dnsperf options. */
export interface DnsLoad {
  /** Number of client sockets. */
  readonly clients: number;
  /** Maximum number of in-flight queries across all sockets. */
  readonly outstanding: number;
}

export interface LoadFigures {
  readonly queriesPerSecond: number;
  readonly lost: number;
  /** Latency of each response in ms, unsorted. */
  readonly latenciesMs: Float64Array;
}

/**
 * Runs dnsperf against a server. Per-query latencies (`-v`) go to a file that is read after the run, so
 * parsing them doesn't affect the measurement.
 */
export async function load(
  peer: DnsTarget,
  { clients, outstanding }: DnsLoad,
  seconds: number,
): Promise<LoadFigures> {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-dnsperf-"));
  const questions = join(dir.path, "questions"); // dnsperf loops over this file
  writeFileSync(questions, `${knownName} A\n`);
  using output = openDescriptor(join(dir.path, "output"), "w");
  const options = ["-v", "-W", "-t", "1", "-l", String(seconds), "-d", questions, "-s", peer.server];
  const child = spawnIn(
    peer.netns,
    "dnsperf",
    [...options, "-c", String(clients), "-q", String(outstanding)],
    { stdio: ["ignore", output.fd, output.fd] },
  );
  await once(child, "close");
  return figuresOf(await readFile(join(dir.path, "output"), "latin1"));
}

function figuresOf(output: string): LoadFigures {
  const answers = output.matchAll(/^> NOERROR \S+ \S+ ([0-9.]+)$/gm);
  const latenciesMs = Float64Array.from(answers, ([, seconds]) => Number(seconds) * 1000);
  const wrong = /^> (?!NOERROR |T )\S+/m.exec(output);
  const perSecond = /Queries per second: +([0-9.]+)/.exec(output)?.[1];
  const lost = /Queries lost: +([0-9]+)/.exec(output)?.[1];
  if (wrong !== null || perSecond === undefined || lost === undefined || latenciesMs.length === 0)
    throw new Error(`dnsperf queries failed: ${wrong?.[0] ?? ""} ${output.slice(-1000)}`);
  return { queriesPerSecond: Number(perSecond), lost: Number(lost), latenciesMs };
}
