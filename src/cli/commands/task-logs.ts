// What `weft service logs` and `weft stack logs` share.
import type { Command } from "commander";
import { type CliContext, write } from "../context.ts";
import { ExitError } from "../failures.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { addLogOptions, type LogsOptions } from "./logs.ts";

/** The values of the options that {@link addTaskLogOptions} adds. */
export type TaskLogOptions = LogsOptions & { readonly raw?: boolean };

/** Adds the options of a command that prints the output of tasks. */
export function addTaskLogOptions(command: Command): Command {
  command
    .option("-f, --follow", "Continue with new output, also of new tasks")
    .option("--raw", "Do not begin each line with its task's name");
  return addLogOptions(command);
}

/** Prints the lines of several services as they come. Prints the error of a service at once, and throws ExitError 1 at the end then. */
export async function printTaskLogs(
  context: CliContext,
  services: readonly string[],
  { follow = false, tail = "all", timestamps = false, since, raw = false }: TaskLogOptions,
): Promise<void> {
  const { client, environment } = context;
  const terminals = environment.terminals();
  const print = async (name: string) => {
    for await (const line of client.serviceLogs(name, {
      follow,
      since,
      tail: tail === "all" ? undefined : tail,
    }))
      await write(
        environment[line.Stream],
        taskOutputLine(line, { timestamps, isRaw: raw, isTerminal: terminals[line.Stream] }),
      );
  };
  const outcomes = await Promise.allSettled(services.map((name) => context.forEach([name], print)));
  if (outcomes.some(({ status }) => status === "rejected")) throw new ExitError(1);
}
