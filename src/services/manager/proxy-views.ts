import type { ManagerDeps } from "../../cluster/index.ts";
import { type Id, memoize } from "../../core/index.ts";
import type { ProxyState } from "../model/proxy-drain.ts";
import { serviceTable, taskKey, taskTable } from "../model/records.ts";
import { Services } from "./services.ts";

/** What a client of the Docker API socket knows about a task. */
export interface ProxyView {
  stateOf(task: Id): ProxyState;
}

/** Returns the clients on a manager that are watching for container events. See model/proxy-drain.ts. */
export const proxyViews = memoize((_: ManagerDeps) => new Set<ProxyView>());

/** Returns the state of a node's task in the proxy that is furthest behind. */
export function proxyStateOf(manager: ManagerDeps, node: Id, id: Id): ProxyState {
  const states = [...proxyViews(manager)].map((view) => view.stateOf(id));
  const state = (["listed", "dropped"] as const).find((one) => states.includes(one));
  const task = taskTable.get(manager.store, taskKey({ id, node }));
  if (state === undefined || task === undefined || !serviceTable.get(manager.store, task.service))
    return "unlisted";
  // A service's last task stays listed until it stops, since requests have nowhere else to go.
  // This manager may not know yet that the successor has finished starting.
  const hasSuccessor = Services.of(manager)
    .index.tasksOf(task.service)
    .some(
      ({ id: other, spec, status }) =>
        other !== id && spec.desiredState === "running" && ["starting", "running"].includes(status.state),
    );
  return hasSuccessor || state === "dropped" ? state : "unlisted";
}
