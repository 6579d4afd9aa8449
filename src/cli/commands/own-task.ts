import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";

/** The end of a task's whole name: its slot, unless the service is global, and its short id. */
const slotAndId = /(\.\d+)?\.[0-9a-f]{12}$/;

/**
 * Calls `use` with a sandbox's name. If no sandbox has this name, it may mean a task that runs on this host: `web.1`, or `web` if the
 * service has one task here. Throws as `use` does.
 */
export async function withSandboxOrTask(
  context: CliContext,
  name: string,
  use: (sandbox: string) => Promise<void>,
): Promise<void> {
  try {
    await use(name);
  } catch (error) {
    if (!isWeftError(error, "SANDBOX_NOT_FOUND")) throw error;
    const running = (await context.client.sandboxes({})).map(({ Name }) => Name);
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
