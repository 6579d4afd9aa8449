// A reverse proxy that uses the Docker provider sends requests to tasks directly, over connections that it keeps
// open. Taking a task out of its VIP doesn't move those. So before a task stops:
//
// 1. Its node withdraws it, which also removes it from the Docker API socket's list of containers.
// 2. The node asks each manager whether its proxies have fetched a list without the task (agent/proxy-drain.ts).
// 3. It waits for the proxies to apply that list, and then for the requests in progress to finish.

import { z } from "zod";
import { parseDuration } from "../../core/index.ts";

/** Whether a proxy's latest list has a task (`listed`), only an earlier one did (`dropped`), or none. */
export const ProxyState = z.enum(["listed", "dropped", "unlisted"]);
export type ProxyState = z.infer<typeof ProxyState>;

/** The container label that sets how long a task's last requests may take. */
export const drainTimeLabel = "weft.drain-time";
export const defaultDrainMs = 5000;

/** Returns the drain time in a container's labels, in ms. */
export function drainTimeOf(labels: Readonly<Record<string, string>>): number {
  return parseDuration(labels[drainTimeLabel] ?? "") ?? defaultDrainMs;
}
