import { stripVTControlCharacters } from "node:util";
import type { WeftClient } from "../../../api/client/index.ts";
import type { Service, Task } from "../../../api/index.ts";
import { shortTaskName } from "../../../api/status/index.ts";
import type { TaskFailure } from "../snapshot.ts";

const maxLogLines = 10;
const maxLineLength = 1000;

/** Returns a service's most recently failed task, unless the service has recovered. */
export function lastFailure(
  { Spec, Problems, UpdateStatus }: Service,
  tasks: readonly Task[],
): TaskFailure | undefined {
  if (Problems.length === 0 && UpdateStatus?.State !== "paused") return undefined;
  const [last] = tasks
    .filter(({ Service, State }) => Service === Spec.Name && (State === "failed" || State === "rejected"))
    .sort((a, b) => Date.parse(b.Changed) - Date.parse(a.Changed));
  if (last === undefined) return undefined;
  const { Id, Name, Node, Message, Changed } = last;
  return { Id, Name: shortTaskName(Name), Node, Message, Changed };
}

/** Returns a failed task's last log lines. Logs can be sensitive, so any other `id` yields no lines. */
export async function failureLog(client: WeftClient, id: string): Promise<readonly string[]> {
  const task = (await client.clusterTasks()).find(({ Id, State }) => Id === id && State === "failed");
  if (task === undefined) return [];
  const lines: string[] = [];
  for await (const { Text } of client.serviceLogs(task.Name, { tail: maxLogLines })) {
    lines.push(stripVTControlCharacters(Text.slice(0, maxLineLength)).replaceAll("\t", "  ").trimEnd());
    if (lines.length === maxLogLines) break; // a compromised node could ignore `tail`
  }
  return lines;
}
