import type { NodeRecords } from "../../cluster/index.ts";
import { type FilledTask, fillTask } from "../placeholders.ts";
import { type TaskRecord, taskKey, taskTable, templateTable } from "../records.ts";

type Records = Pick<NodeRecords, "all" | "get" | "own" | "member" | "isClone">;

/** Each task's life looks at its task after each change of the node's records. */
const filled = new WeakMap<TaskRecord, FilledTask>();

/** Returns one of this host's tasks. A clone has none. */
export function ownTask(records: Records, id: string): FilledTask | undefined {
  const task = records.isClone
    ? undefined
    : records.get(taskTable, taskKey({ id, node: records.member?.node }));
  return task && fill(records, task);
}

/** Returns the tasks that the records give to this node, also ended ones. */
export function ownTasks(records: Records): readonly FilledTask[] {
  return [...records.all(taskTable).values()].flatMap((task) => fill(records, task) ?? []);
}

/** A manager sends a task's template in the same message as the task. */
function fill(records: Records, task: TaskRecord): FilledTask | undefined {
  const template = records.get(templateTable, task.spec.template);
  if (template === undefined) return undefined;
  const whole = filled.get(task) ?? fillTask(task, template, records.own);
  filled.set(task, whole);
  return whole;
}
