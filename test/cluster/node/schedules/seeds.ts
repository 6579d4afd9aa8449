import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

/** Most objects of a schedule die young. With more room for them, the seeds take a tenth less time. */
const quickMemory = ["--min-semi-space-size=64", "--max-semi-space-size=64"];

/**
 * Runs the schedules of the seeds FROM-TO, unless WEFT_SEED or WEFT_SEEDS names others. They get a process of their own, because
 * node:test follows every promise, which would make them much slower.
 */
export async function checkSeeds(range: string): Promise<void> {
  const { WEFT_SEED: seed, WEFT_SEEDS: seeds = range } = process.env;
  const main = fileURLToPath(new URL("main.js", import.meta.url));
  const args =
    seed === undefined ? [...quickMemory, main, seeds] : ["--enable-source-maps", main, `${seed}-${seed}`];
  const [status] = await once(spawn(process.execPath, args, { stdio: ["ignore", 2, 2] }), "exit");
  assert.equal(status, 0, "a schedule has failed: the output above names its seed");
}
