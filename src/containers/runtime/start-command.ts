import { type Clock, readOrEmpty } from "../../core/index.ts";
import { type ProcessIdentity, processState } from "./process-identity.ts";

const maxChecks = 500;
const checkIntervalMs = 2;

/**
 * Calls `start` and waits until `process` has exec'd the container's command. OCI runtimes report the start
 * slightly early, and a signal sent in that window would go to the runtime's init and be lost.
 *
 * The exec is detected by a change in /proc/PID/cmdline. The wait also ends if the process exits, or after
 * one second in case both command lines are identical.
 */
export async function startCommand(
  process: ProcessIdentity,
  start: () => Promise<void>,
  clock: Pick<Clock, "sleep">,
): Promise<void> {
  const before = commandLineOf(process);
  const isCommand = () => ![before, ""].includes(commandLineOf(process)); // briefly empty during exec
  await start();
  for (let checks = 0; checks < maxChecks && !isCommand(); checks++) {
    if (processState(process).state !== "running") return;
    await clock.sleep(checkIntervalMs);
  }
}

/** Returns a process's command line, or an empty string if it has exited. */
function commandLineOf({ pid }: ProcessIdentity): string {
  return readOrEmpty(`/proc/${pid}/cmdline`);
}
