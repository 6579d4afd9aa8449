import { type ErrorCode, isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";

/** The end of a task's whole name: its slot, unless the service is global, and its short id. */
const slotAndId = /(\.\d+)?\.[0-9a-f]{12}$/;

/** With these errors, a daemon says that it knows no such task. */
export const noSuchTask: readonly ErrorCode[] = [
  "SERVICE_NOT_FOUND",
  "NOT_IN_CLUSTER",
  "NOT_A_MANAGER",
  "NO_QUORUM",
];

/** A task's whole name, its slot, or its id. */
const taskReference = /\.\d+$|\.[0-9a-f]{12}$|^[0-9a-f]{12,64}$/;

/** Like {@link withSandboxOrTask}, but calls `useTask` for a task that has no such sandbox here. That needs a manager. */
export async function withContainerOrAnyTask(
  context: CliContext,
  name: string,
  use: (container: string) => Promise<void>,
  useTask: () => Promise<void>,
): Promise<void> {
  try {
    await withContainerOrTask(context, name, use);
  } catch (error) {
    // The sandbox of a task that an engine runs has no output.
    const isElsewhere = isWeftError(error, "CONTAINER_NOT_FOUND") || isWeftError(error, "NO_LOGS");
    if (!isElsewhere || !taskReference.test(name)) throw error;
    await useTask().catch((ofTask: unknown) => {
      throw isWeftError(ofTask) && noSuchTask.includes(ofTask.code) ? error : ofTask;
    });
  }
}

/**
 * Calls `use` with a sandbox's name. If no sandbox has this name, it may mean a task that runs on this host: `web.1`, or `web` if the
 * service has one task here. Throws as `use` does.
 */
export async function withContainerOrTask(
  context: CliContext,
  name: string,
  use: (container: string) => Promise<void>,
): Promise<void> {
  try {
    await use(name);
  } catch (error) {
    if (!isWeftError(error, "CONTAINER_NOT_FOUND")) throw error;
    const running = (await context.client.containers({})).map(({ Name }) => Name);
    const [task, second] = running.filter((one) => slotAndId.test(one) && shortNamesOf(one).includes(name));
    if (task === undefined || second !== undefined) throw error;
    // The user may have expected all tasks of the service.
    if (name === task.replace(slotAndId, ""))
      await context.printWarnings([`${name} is a service: weft uses only its task ${task}`]);
    await use(task);
  }
}

/** Returns the names of a task's service and of its slot. */
function shortNamesOf(task: string): readonly string[] {
  return [task.replace(slotAndId, ""), task.replace(slotAndId, "$1")];
}
