import type { AttachedProcess, TerminalSize } from "../../core/index.ts";
import { type CliContext, write } from "../context.ts";
import { ExitError, signalStatus } from "../failures.ts";
import { InputForwarder } from "./input-forwarder.ts";
import type { SignalForwarder } from "./signal-forwarder.ts";

/** How {@link followProcess} treats a process. */
export interface FollowOptions {
  /** False if standard input is not forwarded. */
  readonly input: boolean;
  readonly hasTerminal: boolean;
  /** The keys that detach, as detachSequence() returns them. Without them, the user cannot detach. */
  readonly detachKeys?: Uint8Array;
  /** True if this command starts the process. False if it only looks on. */
  readonly isOwn: boolean;
  /** Set if the process ends when this command leaves it. */
  readonly endsOnLeave?: true;
}

/**
 * Prints a process's output and forwards input and signals to it until it ends. Throws ExitError with the exit status
 * unless that is 0. Returns early if the user detaches. For `weft attach` to a command with a terminal, a signal
 * detaches too: such a command gets its interrupts as keys. `connect` gets the size of this process's terminal.
 */
export async function followProcess(
  context: CliContext,
  connect: (size: TerminalSize) => AttachedProcess,
  signals: SignalForwarder,
  { input, hasTerminal, detachKeys, isOwn, endsOnLeave }: FollowOptions,
): Promise<void> {
  const { stdin, stdout, stderr, terminals } = context.environment;
  let isDetached = false;
  const onDetach = () => {
    isDetached = true;
    void process.leave();
  };
  signals.forwardTo((signal) => {
    if (hasTerminal && !isOwn) return onDetach();
    Promise.resolve(process.kill(signal)).catch((error) => context.printError(error));
  });
  const process = connect(terminals().size);
  const resize = () => void process.resize(terminals().size);
  const inputForwarder = input
    ? new InputForwarder(stdin, process.input, { detachKeys, onDetach, isRaw: hasTerminal })
    : undefined;
  if (hasTerminal) stdout.on("resize", resize);
  // main.ts ends weft when the reader of its output is gone, as in `weft run … | head -1`. Here the process must end too.
  if (isOwn) stdout.removeAllListeners("error").on("error", () => {});
  try {
    inputForwarder?.start();
    for await (const { stream, text } of process.output())
      await write(stream === "stderr" ? stderr : stdout, text);
    if (isDetached) return;
    const status = await process.exitStatus();
    if (status === null) throw new ExitError(125, "the command has ended with an unknown exit status");
    if (status !== 0) throw new ExitError(status);
  } catch (error) {
    if (isDetached) return;
    if (!isOwn || !(error instanceof Error && "code" in error && error.code === "EPIPE")) throw error;
    if (endsOnLeave) throw new ExitError(signalStatus("SIGPIPE")); // many programs ignore the signal
    await process.kill("SIGPIPE");
    throw new ExitError((await process.exitStatus()) ?? signalStatus("SIGPIPE"));
  } finally {
    void process.leave();
    inputForwarder?.close();
    stdout.off("resize", resize);
  }
}
