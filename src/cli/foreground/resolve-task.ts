import { type ErrorCode, isWeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";

/** Matches the suffix of a full task name: the slot (absent for global services) and the short ID. */
const slotAndId = /(\.\d+)?\.[0-9a-f]{12}$/;

/** Error codes meaning that the daemon could not resolve a task. */
export const noSuchTask: readonly ErrorCode[] = [
  "SERVICE_NOT_FOUND",
  "NOT_IN_CLUSTER",
  "NOT_A_MANAGER",
  "NO_QUORUM",
  "UPGRADE_PENDING",
];

/** Matches a full task name, a slot name or a task ID. */
const taskReference = /\.\d+$|\.[0-9a-f]{12}$|^[0-9a-f]{12,64}$/;

/** Like {@link withContainerOrTask}, but calls `useTask` for tasks on other nodes (managers only). */
export async function withContainerOrAnyTask(
  context: CliContext,
  name: string,
  use: (container: string) => Promise<void>,
  useTask: () => Promise<void>,
): Promise<void> {
  try {
    await withContainerOrTask(context, name, use);
  } catch (error) {
    const isElsewhere = isWeftError(error, "CONTAINER_NOT_FOUND") || isWeftError(error, "ENGINE_OWNED");
    if (!isElsewhere || !taskReference.test(name)) throw error;
    await useTask().catch((taskError: unknown) => {
      throw isWeftError(taskError) && noSuchTask.includes(taskError.code) ? error : taskError;
    });
  }
}

/**
 * Calls `use` with a container name. If there is no such container, tries a local task instead: `web.1`, or
 * `web` if the service has exactly one task on this host. Propagates errors from `use`.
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
    // Warn, because the user may expect a service name to select all of the service's tasks.
    if (name === task.replace(slotAndId, ""))
      await context.printWarnings([`${name} is a service. Using only its local task ${task}`]);
    await use(task);
  }
}

/** Returns a task's service name and slot name, such as `web` and `web.1`. */
function shortNamesOf(task: string): readonly string[] {
  return [task.replace(slotAndId, ""), task.replace(slotAndId, "$1")];
}
