import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { weftProgram } from "../weft-program.ts";

/** A running `weft ui` process that has printed its URL. */
export interface RunningUi {
  readonly url: string;
  readonly signal: (signal: NodeJS.Signals) => void;
  /** Returns the stderr output so far. */
  readonly errors: () => string;
  /** Sends SIGINT and asserts that the process exits cleanly. */
  readonly stop: () => Promise<void>;
}

/** Starts the bundled CLI with the given arguments and environment, and waits for its URL. */
export async function startUi(args: readonly string[], env: NodeJS.ProcessEnv): Promise<RunningUi> {
  const child = spawn(process.execPath, [weftProgram, ...args], { env: { PATH: process.env.PATH, ...env } });
  const closed = once(child, "close");
  let errors = "";
  child.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  const stop = async () => {
    child.kill("SIGINT");
    assert.deepEqual(await closed, [0, null], errors);
  };
  for await (const url of createInterface(child.stdout))
    return { url, signal: (signal) => void child.kill(signal), errors: () => errors, stop };
  await closed;
  assert.fail(errors);
}
