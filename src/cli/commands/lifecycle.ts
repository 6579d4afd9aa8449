import { type Command, Option } from "commander";
import type { CliContext } from "../framework/context.ts";
import { addFieldOptions, count, markPlannable, renamed } from "../framework/weft-command.ts";

export function startCommand(command: Command, context: CliContext): void {
  defineChange(command, context, (container) => context.client.startContainer(container));
}

interface TimeOptions {
  readonly time?: number;
}

export function stopCommand(command: Command, context: CliContext): void {
  defineChange(addTimeOption(command, context), context, (container, { time }: TimeOptions) =>
    context.client.stopContainer(container, { timeout: time }),
  );
}

export function restartCommand(command: Command, context: CliContext): void {
  defineChange(addTimeOption(command, context), context, (container, { time }: TimeOptions) =>
    context.client.restartContainer(container, { timeout: time }),
  );
}

function addTimeOption(command: Command, { environment }: CliContext): Command {
  const time = {
    flags: "-t, --time <seconds>",
    help: "Seconds to wait before SIGKILL (default: the container's --stop-timeout)",
    parse: count,
  };
  return addFieldOptions(command, environment, "Options:", { time: [time, renamed("--timeout", time)] });
}

export function killCommand(command: Command, context: CliContext): void {
  command.option("-s, --signal <signal>", "Signal to send (default: SIGKILL)");
  defineChange(command, context, (container, { signal = "SIGKILL" }: { readonly signal?: string }) =>
    context.client.killContainer(container, { signal }),
  );
}

export function rmCommand(command: Command, context: CliContext): void {
  command.option("-f, --force", "Kill running containers before removing them");
  command.addOption(new Option("-v, --volumes").hideHelp()); // no-op for Docker compatibility
  defineChange(command, context, (container, { force = false }: { readonly force?: boolean }) =>
    context.client.removeContainer(container, { force }),
  );
}

export function waitCommand(command: Command, context: CliContext): void {
  command.argument("<container...>", "Names or IDs").action(async (names: readonly string[]) => {
    await context.forEach(names, async (name) => {
      const { StatusCode } = await context.client.waitContainer(name);
      await context.print(`${StatusCode ?? "unknown"}\n`);
    });
  });
}

/** Defines a command that calls `change` for each container argument and prints the name on success. */
function defineChange<Options>(
  command: Command,
  context: CliContext,
  change: (container: string, options: Options) => Promise<void>,
): void {
  markPlannable(command)
    .argument("<container...>", "Names or IDs")
    .action((names: readonly string[], options: Options) =>
      context.changeEach(names, (name) => change(name, options)),
    );
}
