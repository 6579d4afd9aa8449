import type { Command } from "commander";
import { logBatchesOf, type WeftClient } from "../../api/client/index.ts";
import { parseTime } from "../../core/index.ts";
import { withContainerOrAnyTask } from "../foreground/resolve-task.ts";
import type { CliContext } from "../framework/context.ts";
import { StreamPrinter } from "../framework/stream-printer.ts";
import { count } from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";
import { taskOutputLine } from "../text/task-output.ts";
import { timeFormats } from "./events.ts";

export interface LogsOptions {
  readonly follow?: boolean;
  readonly tail?: number | "all";
  readonly timestamps?: boolean;
  readonly since?: string;
  readonly until?: string;
}

export function logsCommand(command: Command, context: CliContext): void {
  command
    .argument("<container>", "Container name or ID; managers also accept a task on any node")
    .option("-f, --follow", "Follow log output until the container exits");
  addLogOptions(command)
    .option("--until <time>", "Show logs before this time")
    .action((name: string, options: LogsOptions) =>
      withContainerOrAnyTask(
        context,
        name,
        (container) => printLogs(context, container, options),
        () => printRemoteLogs(context, name, options),
      ),
    );
}

/** Adds the options that `weft logs` and `weft service logs` share. */
export function addLogOptions(command: Command): Command {
  return command
    .option("-n, --tail <lines>", "Number of most recent lines to show (default: all)", (text) =>
      text === "all" ? text : count(text),
    )
    .option("-t, --timestamps", "Show timestamps")
    .option("--since <time>", "Show logs since this time")
    .addHelpText("after", timeFormats);
}

async function printLogs(context: CliContext, name: string, options: LogsOptions): Promise<void> {
  const { follow = false, tail, timestamps = false, since, until } = options;
  const output = context.client.logs(name, { follow, tail, since, until });
  /** Tracks which streams are mid-line, so that continuations don't get a timestamp. */
  const isPartial = { stdout: false, stderr: false };
  await using printer = new StreamPrinter(context.environment);
  for await (const lines of logBatchesOf(output))
    for (const { time, stream, text } of lines) {
      if (timestamps && !isPartial[stream]) await printer.print(`${time} `, stream);
      isPartial[stream] = text.at(-1) !== 0x0a;
      await printer.print(text, stream);
    }
}

/** Fetches the logs from the task's node, like `weft service logs --raw`. */
async function printRemoteLogs(
  { client, environment }: CliContext,
  name: string,
  options: LogsOptions,
): Promise<void> {
  const { follow = false, tail, timestamps = false, since, until } = options;
  if (follow && until !== undefined)
    throw new UsageError(
      `conflicting options: --follow and --until can only be combined for containers on the daemon's host`,
    );
  const end = until === undefined ? Number.POSITIVE_INFINITY : parseTime("until", until, environment.now());
  const terminals = environment.terminals();
  await using printer = new StreamPrinter(environment);
  for await (const line of client.serviceLogs(await newestTaskIn(client, name), { follow, since, tail })) {
    const style = { timestamps, isRaw: true, isTerminal: terminals[line.Stream] };
    if (!(Date.parse(line.Time) > end)) await printer.print(taskOutputLine(line, style), line.Stream);
  }
}

/** Resolves a slot such as `web.1` to its newest task, to exclude the logs of earlier tasks. */
async function newestTaskIn(client: WeftClient, name: string): Promise<string> {
  const [, service] = /^(.+)\.\d+$/.exec(name) ?? [];
  const tasks = service === undefined ? [] : await client.tasks(service);
  const [newest] = tasks
    .filter(({ Name }) => Name.startsWith(`${name}.`))
    .sort((a, b) => Date.parse(b.Created) - Date.parse(a.Created));
  return newest?.Name ?? name;
}
