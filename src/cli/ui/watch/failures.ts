import { stripVTControlCharacters } from "node:util";
import type { WeftClient } from "../../../api/client/index.ts";
import type { Task } from "../../../api/index.ts";
import { shortTaskName } from "../../../api/status/index.ts";
import type { Item, Problem } from "../snapshot.ts";

const maxLogLines = 10;
const maxLineLength = 1000;

/** Gives each service the failed task that one of its problems names. */
export function withFailures(
  items: readonly Item[],
  problems: readonly Problem[],
  tasks: readonly Task[],
): readonly Item[] {
  return items.map((item) => {
    const name = problems.find(({ about, Args }) => about.includes(item.id) && Args.task !== undefined)?.Args
      .task;
    const task =
      item.kind === "service" && name !== undefined ? tasks.find(({ Name }) => Name === name) : undefined;
    if (task === undefined) return item;
    const { Id, Name, Node, Message, Changed } = task;
    return { ...item, failure: { Id, Name: shortTaskName(Name), Node, Message, Changed } };
  });
}

/** Returns the last log lines of a task that exited. Logs can be sensitive, so any other `id` yields no lines. */
export async function failureLog(client: WeftClient, id: string): Promise<readonly string[]> {
  const task = (await client.clusterTasks()).find(
    ({ Id, State }) => Id === id && (State === "failed" || State === "complete"),
  );
  if (task === undefined) return [];
  const lines: string[] = [];
  for await (const { Text } of client.serviceLogs(task.Name, { tail: maxLogLines })) {
    lines.push(stripVTControlCharacters(Text.slice(0, maxLineLength)).replaceAll("\t", "  ").trimEnd());
    if (lines.length === maxLogLines) break; // a compromised node could ignore `tail`
  }
  return lines;
}
