import { setImmediate } from "node:timers/promises";
import { type AttachedProcess, systemCodeOf, type TerminalSize } from "../../core/index.ts";
import { type CliContext, write } from "../framework/context.ts";
import { ExitError, signalExitCode } from "../messages/failures.ts";
import { forwardInput } from "./input-forwarder.ts";
import type { SignalForwarder } from "./signal-forwarder.ts";

/** How long a process has to exit after a signal that also ended its piped input. */
const interruptedGraceMs = 10_000;

export interface FollowOptions {
  /** Whether to forward stdin. */
  readonly input: boolean;
  readonly hasTerminal: boolean;
  /** The detach key sequence, parsed by detachSequence(). If omitted, detach keys are disabled. */
  readonly detachKeys?: Uint8Array;
  /** True if the CLI starts the process (run, exec), false if it only attaches. */
  readonly ownsProcess: boolean;
  /** Set if the process is terminated when the CLI disconnects. */
  readonly exitsOnDetach?: true;
}

/**
 * Streams a process's output and forwards input and signals until the process exits or the user detaches.
 * Throws ExitError for a nonzero exit code. In `weft attach` with a TTY, Ctrl-C reaches the process as input,
 * and a signal sent to the CLI makes it detach. `connect` receives the local terminal size.
 */
export async function followProcess(
  context: CliContext,
  connect: (size: TerminalSize) => AttachedProcess,
  signals: SignalForwarder,
  { input, hasTerminal, detachKeys, ownsProcess, exitsOnDetach }: FollowOptions,
): Promise<void> {
  const { stdin, stdout, stderr, terminals, timeout } = context.environment;
  let isDetached = false;
  let interruption: NodeJS.Signals | undefined;
  const onDetach = () => {
    isDetached = true;
    void process.detach();
  };
  // Ctrl-C also stops the command that writes to the pipe, so an EOF after a signal may be premature.
  const onEnd = async () => {
    await setImmediate().then(() => setImmediate()); // Node can report the signal one iteration after the EOF
    if (interruption === undefined) process.input.end();
    else timeout(interruptedGraceMs).addEventListener("abort", onDetach);
  };
  const failIfInterrupted = () => {
    if (interruption !== undefined) throw new ExitError(signalExitCode(interruption));
  };
  signals.forwardTo((signal) => {
    if (input && ownsProcess && !terminals().stdin && !signal.startsWith("SIGUSR")) interruption = signal;
    if (hasTerminal && !ownsProcess) return onDetach();
    Promise.resolve(process.kill(signal)).catch((error) => context.printError(error));
  });
  const process = connect(terminals().size);
  const resize = () => void process.resize(terminals().size);
  let stopInput = () => {};
  if (hasTerminal) stdout.on("resize", resize);
  // Remove main.ts's exit-on-EPIPE handler, so that `weft run … | head -1` can stop the container's process
  // before exiting.
  if (ownsProcess) stdout.removeAllListeners("error").on("error", () => {});
  try {
    if (input)
      stopInput = forwardInput(stdin, process.input, { detachKeys, onDetach, onEnd, isRaw: hasTerminal });
    for await (const { stream, text } of process.output())
      await write(stream === "stderr" ? stderr : stdout, text);
    if (isDetached) return failIfInterrupted();
    const status = await process.exitStatus();
    if (status === null) throw new ExitError(125, "the process exited with an unknown exit code");
    if (status !== 0) throw new ExitError(status);
  } catch (error) {
    if (isDetached) return failIfInterrupted();
    if (!ownsProcess || systemCodeOf(error) !== "EPIPE") throw error;
    if (exitsOnDetach) throw new ExitError(signalExitCode("SIGPIPE")); // many programs ignore the signal
    await process.kill("SIGPIPE");
    throw new ExitError((await process.exitStatus()) ?? signalExitCode("SIGPIPE"));
  } finally {
    void process.detach();
    stopInput();
    stdout.off("resize", resize);
  }
}
