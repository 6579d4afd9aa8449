import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

/** Most objects are short-lived, so a larger V8 young generation cuts run time by about 10%. */
const heapFlags = ["--min-semi-space-size=64", "--max-semi-space-size=64"];

/**
 * Runs the simulations for a seed range such as "2-63". WEFT_SEED or WEFT_SEEDS overrides the range. Uses a
 * child process, because node:test tracks every promise, which would slow the simulations down.
 */
export async function checkSeeds(
  range: string,
  program = new URL("main.ts", import.meta.url),
): Promise<void> {
  const { WEFT_SEED: seed, WEFT_SEEDS: seeds = range } = process.env;
  const main = fileURLToPath(program);
  const args =
    seed === undefined ? [...heapFlags, main, seeds] : ["--enable-source-maps", main, `${seed}-${seed}`];
  const [status] = await once(spawn(process.execPath, args, { stdio: ["ignore", 2, 2] }), "exit");
  assert.equal(status, 0, "a simulation failed; see the output above for its seed");
}
