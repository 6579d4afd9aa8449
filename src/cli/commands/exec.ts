import { spawn } from "node:child_process";
import type { Command } from "commander";
import type { ExecCreateInput } from "../../api/index.ts";
import { isWeftError, UnnamedFile } from "../../core/index.ts";
import type { ExecCall } from "../../runtime/index.ts";
import type { CliContext } from "../context.ts";
import { endOf } from "../daemon-process/spawn-weft.ts";
import { ExitError } from "../failures.ts";
import { requireRoot, requireTerminal, runInForeground } from "../foreground/attach.ts";
import { SignalForwarder } from "../foreground/signal-forwarder.ts";
import { processOptions } from "../options/sandbox-options.ts";
import { addFieldOptions, type FieldsOf } from "../weft-command.ts";
import { withSandboxOrTask } from "./own-task.ts";

/** `weft exec`. */
export function execCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", processOptions)
    .usage("[options] SANDBOX COMMAND [ARG…]")
    .argument("<sandbox>", "Name or ID")
    .argument("<command...>", "Program and its arguments")
    .passThroughOptions()
    .addHelpText("after", examples)
    .action(async (name: string, args: readonly string[], options: ProcessValues) => {
      const program = await foregroundProgram(context, args, options);
      await withSandboxOrTask(context, name, async (sandbox) => {
        try {
          await execInForeground(program, async (request) => {
            const { Program, Args, Id, Process } = await context.client.execSandbox(sandbox, request);
            return { program: Program, args: Args, id: Id, process: Process };
          });
        } catch (error) {
          if (!isWeftError(error, "NO_COMMAND")) throw error;
          // The sandbox has no container. The program gets its own, with the sandbox's network.
          const Command = { ...program.request, OpenStdin: program.input };
          await runInForeground(context, { NetworkMode: `container:${sandbox}`, AutoRemove: true, Command });
        }
      });
    });
}

const examples = `
Examples:
  weft exec web ip address
  weft exec -it -e LANG=C web sh

The program gets the variables, the user and the directory of the sandbox's command, unless
options say otherwise.

The exit status is the program's, or 125 if weft failed, 126 if the program cannot be executed,
127 if it was not found.`;

/** The values of the options in {@link processOptions}. */
export type ProcessValues = FieldsOf<typeof processOptions>;

/** An additional program to run in a container, with the standard streams of this process. */
export interface ForegroundProgram {
  readonly request: ExecCreateInput;
  /** True if the program gets this process's standard input. */
  readonly input: boolean;
}

/** Returns the program that a command line asks for. Throws NO_ROOT, and ExitError if `-it` has no terminal. */
export async function foregroundProgram(
  context: CliContext,
  args: readonly string[],
  { EnvFile = [], Env = [], OpenStdin = false, Tty: wantsTty = false, ...fields }: ProcessValues,
): Promise<ForegroundProgram> {
  const { environment } = context;
  requireRoot(environment, "weft exec needs root to enter the sandbox: use sudo");
  requireTerminal(environment, OpenStdin && wantsTty);
  const { stdin, stdout } = environment.terminals();
  const Tty = wantsTty && stdin && stdout;
  if (wantsTty && !Tty) await context.printError("warning: --tty has no effect without a terminal");
  return { request: { Args: [...args], Env: [...EnvFile, ...Env], Tty, ...fields }, input: OpenStdin };
}

/**
 * Has the OCI runtime start a program in a container. `ask` returns how. Throws ExitError with the program's exit status
 * unless that is 0.
 */
export async function execInForeground(
  { request, input }: ForegroundProgram,
  ask: (request: ExecCreateInput) => ExecCall | Promise<ExecCall>,
): Promise<void> {
  const signals = new SignalForwarder();
  let status: number;
  try {
    status = await runCall(await ask(request), { input, Tty: request.Tty === true }, signals);
  } finally {
    signals.close();
  }
  if (status !== 0) throw new ExitError(status);
}

/** Returns the program's exit status, or Docker's number for a program that could not be started. */
async function runCall(
  { program, args, process, id }: ExecCall,
  { input, Tty }: { readonly input: boolean; readonly Tty: boolean },
  signals: SignalForwarder,
): Promise<number> {
  const processFile = new UnnamedFile(JSON.stringify(process));
  const log = new UnnamedFile("");
  try {
    const words = ["--log", log.path, ...args, "--process", processFile.path, id];
    signals.forwardTo((signal) => child.kill(signal));
    const child = spawn(program, words, {
      stdio: [input ? "inherit" : "ignore", "inherit", "inherit"],
      // Otherwise Ctrl-C at the terminal would reach the program twice: from the kernel and from this process. With a
      // terminal of its own, the program gets Ctrl-C as a key.
      detached: !Tty,
    });
    const status = await endOf(child);
    return startFailureIn(log.text()) ?? status;
  } finally {
    processFile.close();
    log.close();
  }
}

/** Reads from the runtime's log why a program could not be started. Returns undefined if it was started. */
function startFailureIn(log: string): number | undefined {
  if (!/level=error/.test(log)) return undefined;
  if (/executable file .*not found|exec: .*no such file/.test(log)) return 127;
  return /permission denied|exec format error|is a directory/i.test(log) ? 126 : 125;
}
