import type { Command } from "commander";
import type { Channel } from "../../api/client/index.ts";
import type { ExecCreateInput } from "../../api/index.ts";
import { type AttachedProcess, type TerminalSize, taskLabel } from "../../core/index.ts";
import { requireTerminal, runInForeground } from "../foreground/attach.ts";
import { followProcess } from "../foreground/follow-process.ts";
import { withContainerOrAnyTask } from "../foreground/resolve-task.ts";
import { SignalForwarder } from "../foreground/signal-forwarder.ts";
import type { CliContext } from "../framework/context.ts";
import { addFieldOptions, type FieldsOf } from "../framework/weft-command.ts";
import { processOptions } from "../options/container-options.ts";

export function execCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", processOptions)
    .usage("[options] CONTAINER COMMAND [ARG…]")
    .argument("<container>", "Name or ID")
    .argument("<command...>", "Command and arguments")
    .passThroughOptions()
    .addHelpText("after", examples)
    .action(async (name: string, args: readonly string[], options: ProcessValues) => {
      const spec = await buildExecSpec(context, args, options);
      await withContainerOrAnyTask(
        context,
        name,
        (container) => execInContainer(context, container, spec),
        async () => execOverChannel(context, await context.client.taskStream(name), spec),
      );
    });
}

export function serviceExecCommand(command: Command, context: CliContext): void {
  addFieldOptions(command, context.environment, "Options:", processOptions)
    .description("Run a command in a task on any node")
    .usage("[options] SERVICE|TASK COMMAND [ARG…]")
    .argument("<service>", "Service name, or task name or ID")
    .argument("<command...>", "Command and arguments")
    .passThroughOptions()
    .addHelpText("after", serviceExamples)
    .action(async (name: string, args: readonly string[], options: ProcessValues) => {
      const spec = await buildExecSpec(context, args, options);
      await execOverChannel(context, await context.client.taskStream(name), spec);
    });
}

async function execInContainer(context: CliContext, container: string, spec: ExecSpec): Promise<void> {
  const { client } = context;
  const { Config, State } = await client.container(container);
  const isInEngine = Config.Command === undefined && State.Running;
  const task = Config.Labels[taskLabel];
  if (isInEngine && task !== undefined && (await client.info()).NodeRole === "manager")
    return execOverChannel(context, await client.taskStream(task), spec);
  if (Config.Command !== undefined || isInEngine)
    return execOverChannel(context, await client.containerStream(container), spec);
  // The target is only a network namespace, so run the command in a temporary container that joins it.
  await runInForeground(context, { NetworkMode: `container:${container}`, AutoRemove: true, Command: spec });
}

/** Runs a command in the container, then closes `channel`. See `followProcess` for errors. */
function execOverChannel(context: CliContext, channel: Channel, spec: ExecSpec): Promise<void> {
  const exec = (Size: TerminalSize) => channel.exec({ Program: spec, Size });
  return execInForeground(context, spec, exec).finally(() => channel.close());
}

/** Connects the process started by `exec` to the CLI's stdio. See `followProcess` for errors. */
export async function execInForeground(
  context: CliContext,
  { OpenStdin: input, Tty }: Pick<ExecSpec, "OpenStdin" | "Tty">,
  exec: (size: TerminalSize) => AttachedProcess,
): Promise<void> {
  using signals = new SignalForwarder();
  const start = (size: TerminalSize) => {
    const process = exec(size);
    if (!input) process.input.on("error", () => {}).end(); // it may have exited already
    return process;
  };
  await followProcess(context, start, signals, {
    input,
    hasTerminal: Tty === true,
    ownsProcess: true,
    exitsOnDetach: true,
  });
}

const exitCodeHelp = `Exits with the command's exit code, or 125 if weft fails, 126 if the command cannot be executed,
or 127 if it is not found.`;

const examples = `
Examples:
  weft exec web ip address
  weft exec -it -e LANG=C web sh

By default, the command inherits the container's environment, user and working directory.

${exitCodeHelp}`;

const serviceExamples = `
Examples:
  weft service exec -it shop_db psql
  weft service exec shop_db pg_dump shop > shop.tmp && mv shop.tmp shop.sql
  weft service exec web.2 cat /etc/hosts

For a service, weft uses the running task with the lowest slot number. If the connection is lost,
the command receives SIGHUP, then SIGKILL two seconds later. It is killed immediately if that cuts
off its piped input.

${exitCodeHelp}`;

export type ProcessValues = FieldsOf<typeof processOptions>;

/** A process to exec in a container, attached to the CLI's stdio. */
export type ExecSpec = ExecCreateInput & { readonly OpenStdin: boolean };

/** Builds an exec request from CLI arguments. Throws ExitError if `-it` is used without a terminal. */
export async function buildExecSpec(
  context: CliContext,
  args: readonly string[],
  { EnvFile = [], Env = [], OpenStdin = false, Tty: wantsTty = false, ...fields }: ProcessValues,
): Promise<ExecSpec> {
  const { environment } = context;
  requireTerminal(environment, OpenStdin && wantsTty);
  const { stdin, stdout } = environment.terminals();
  const Tty = wantsTty && stdin && stdout;
  if (wantsTty && !Tty) await context.printError("warning: --tty has no effect without a terminal");
  return { Args: [...args], Env: [...EnvFile, ...Env], Tty, OpenStdin, ...fields };
}
