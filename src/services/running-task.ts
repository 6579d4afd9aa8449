import { isResponsive, type ManagerDeps, type NodeStatus } from "../cluster/index.ts";
import { type Id, shortId, WeftError } from "../core/index.ts";
import { fullNameHint, Services } from "./manager/services.ts";
import { serviceNameOf, type TaskRecord } from "./model/records.ts";
import { matchTasks } from "./task-names.ts";

/**
 * Finds a task with a running container. `reference` can be a task name or ID, a slot such as `web.1`, or a
 * service. Prefers reachable nodes, then healthy tasks, then the lowest slot. Throws SERVICE_NOT_FOUND or
 * TASK_NOT_RUNNING.
 */
export function runningTask(
  manager: ManagerDeps & { statusOf(node: Id): NodeStatus },
  reference: string,
): TaskRecord & { readonly node: Id } {
  const services = Services.of(manager);
  const service = services
    .all()
    .find(
      ({ id, spec }) =>
        spec.Name === reference || (id.startsWith(reference) && reference.startsWith(shortId(id))),
    );
  const matching =
    service === undefined ? matchTasks(services.tasks(), reference) : services.index.tasksOf(service.id);
  if (service === undefined && matching.length === 0)
    throw new WeftError(
      "SERVICE_NOT_FOUND",
      `no such service or task: ${reference}${fullNameHint(services.all(), reference)}`,
    );
  const rank = ({ node, status }: TaskRecord & { readonly node: Id }) =>
    (isResponsive(manager.statusOf(node)) ? 0 : 2) + (status.state === "running" ? 0 : 1);
  const [best] = matching
    .filter(
      ({ spec, status }) =>
        spec.desiredState === "running" && (status.state === "running" || status.state === "starting"),
    )
    .flatMap(({ node, ...task }) => (node === undefined ? [] : [{ ...task, node }]))
    .sort((a, b) => rank(a) - rank(b) || a.slot - b.slot || a.name.localeCompare(b.name));
  if (best !== undefined) return best;
  const [newest] = matching.toSorted((a, b) => b.created - a.created);
  const state =
    newest?.spec.desiredState === "shutdown" && newest.status.state === "running"
      ? "stopping"
      : newest?.status.state;
  const what =
    service === undefined
      ? `task ${newest?.name} is not running (state: ${state})`
      : `service ${reference} has no running task`;
  const name = newest === undefined ? reference : serviceNameOf(newest);
  throw new WeftError("TASK_NOT_RUNNING", `${what}. See weft service ps ${name}`);
}
