// Shared by `weft service logs` and `weft stack logs`.
import type { Command } from "commander";
import { type CliContext, write } from "../context.ts";
import { ExitError } from "../failures.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { addLogOptions, type LogsOptions } from "./logs.ts";

export type TaskLogOptions = LogsOptions & { readonly raw?: boolean };

export function addTaskLogOptions(command: Command): Command {
  command
    .option("-f, --follow", "Follow log output, including from new tasks")
    .option("--raw", "Do not prefix lines with the task name");
  return addLogOptions(command);
}

/** Interleaves the logs of several services. Prints errors as they occur, then throws ExitError(1). */
export async function printTaskLogs(
  context: CliContext,
  services: readonly string[],
  { follow = false, tail, timestamps = false, since, raw = false }: TaskLogOptions,
): Promise<void> {
  const { client, environment } = context;
  const terminals = environment.terminals();
  const print = async (name: string) => {
    for await (const line of client.serviceLogs(name, { follow, since, tail }))
      await write(
        environment[line.Stream],
        taskOutputLine(line, { timestamps, isRaw: raw, isTerminal: terminals[line.Stream] }),
      );
  };
  const outcomes = await Promise.allSettled(services.map((name) => context.forEach([name], print)));
  if (outcomes.some(({ status }) => status === "rejected")) throw new ExitError(1);
}
