// Keeps a process from mistaking a lost connection for the end of its piped input, and committing half of a
// database restore. A pipe can't report an error to its reader, so the process is killed before the pipe closes.
//
// If the client disconnects, this process does that. In case this process dies, a helper (guard-program.ts) holds
// a copy of the descriptor, so that the input stays open until the helper has done it.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { type AttachedProcess, type PipedInput, tryRead } from "../../core/index.ts";
import { killTree } from "./hang-up.ts";
import { identityOf, type ProcessIdentity } from "./process-identity.ts";

export interface InputGuard {
  /** Resolves when it is safe to send input. Rejects if the helper can't start. */
  readonly ready: Promise<void>;
  /** Replaces the process's `detach`. Kills the process unless all of its input has been sent. */
  detach(): Promise<void>;
}

/** Guards a process that this host feeds. Does nothing without `piped`. */
export function guardInput(command: AttachedProcess, piped: PipedInput | undefined): InputGuard {
  let reader: ProcessIdentity | undefined;
  const start = async () => {
    const pid = await piped?.pid();
    if (piped === undefined || pid === undefined) return;
    reader = tryRead(() => identityOf(pid)); // it may have exited
    if (reader !== undefined) await startHelper(command, piped, reader);
  };
  const ready = start();
  return {
    ready,
    async detach() {
      await Promise.allSettled([ready]);
      if (reader !== undefined && !command.input.writableFinished) killTree(reader);
      await command.detach();
    },
  };
}

async function startHelper(command: AttachedProcess, piped: PipedInput, reader: ProcessIdentity) {
  const program = fileURLToPath(new URL("./guard-program.ts", import.meta.url));
  const helper = spawn(process.execPath, [program, JSON.stringify(reader)], {
    cwd: "/",
    detached: true,
    stdio: ["pipe", "ignore", "ignore", piped.descriptor],
  });
  if (typeof piped.descriptor !== "number") piped.descriptor.read(0); // spawn() stops reading from the socket
  const dismiss = () => helper.kill("SIGKILL");
  if (!piped.isBuffered) command.input.once("finish", dismiss);
  // Without an exit status, the process may still be running. The client gets the error.
  command.exitStatus().then(dismiss, () => helper.stdin?.destroy());
  helper.unref();
  await once(helper, "spawn");
}
