// Shared by `weft service logs` and `weft stack logs`.
import type { Command } from "commander";
import type { CliContext } from "../framework/context.ts";
import { StreamPrinter } from "../framework/stream-printer.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { addLogOptions, type LogsOptions } from "./logs.ts";

export type TaskLogOptions = LogsOptions & { readonly raw?: boolean };

export function addTaskLogOptions(command: Command): Command {
  command
    .option("-f, --follow", "Follow log output, including from new tasks")
    .option("--raw", "Do not prefix lines with the task name");
  return addLogOptions(command);
}

/** Prints the logs of several services in time order. */
export async function printTaskLogs(
  { client, environment }: CliContext,
  services: readonly string[],
  { follow = false, tail, timestamps = false, since, raw = false }: TaskLogOptions,
): Promise<void> {
  const terminals = environment.terminals();
  await using printer = new StreamPrinter(environment);
  for await (const line of client.serviceLogs(services.join(","), { follow, since, tail })) {
    const style = { timestamps, isRaw: raw, isTerminal: terminals[line.Stream] };
    await printer.print(taskOutputLine(line, style), line.Stream);
  }
}
