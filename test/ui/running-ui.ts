import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { weftProgram } from "../cli/weft-program.ts";

/** A `weft ui` that has printed its address. */
export interface RunningUi {
  readonly url: string;
  /** What it has printed on standard error so far. */
  readonly errors: () => string;
  /** Sends Ctrl-C's signal, and fails unless the command ends in order. */
  readonly stop: () => Promise<void>;
}

/** Starts the bundled command with these words and variables. */
export async function startUi(words: readonly string[], env: NodeJS.ProcessEnv): Promise<RunningUi> {
  const child = spawn(process.execPath, [weftProgram, ...words], { env: { PATH: process.env.PATH, ...env } });
  const closed = once(child, "close");
  let errors = "";
  child.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  const stop = async () => {
    child.kill("SIGINT");
    assert.deepEqual(await closed, [0, null], errors);
  };
  for await (const url of createInterface(child.stdout)) return { url, errors: () => errors, stop };
  await closed;
  assert.fail(errors);
}
