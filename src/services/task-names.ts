import type { ClusterNode } from "../cluster/index.ts";
import { shortId } from "../core/index.ts";
import { Services } from "./manager/services.ts";
import { hasEnded, serviceNameOf, type TaskRecord, taskTable, virtualTable } from "./model/records.ts";

/** Maximum tasks listed in one message. */
const maxListed = 3;

/** Returns the tasks matching a task name or ID, a slot such as `web.1`, or a service name. */
export function matchTasks(tasks: readonly TaskRecord[], reference: string): readonly TaskRecord[] {
  return tasks.filter(
    ({ id, name }) =>
      `${name}.`.startsWith(`${reference}.`) ||
      (id.startsWith(reference) && reference.startsWith(shortId(id))),
  );
}

/**
 * Returns a hint for a user who passed a service or task name where a container was expected, or undefined if
 * the name is unknown. A worker only knows its own tasks and the service names on cluster networks.
 */
export function whereTasksRun(node: ClusterNode, reference: string): string | undefined {
  const { records } = node;
  const known = node.isManager ? Services.of(node.manager).tasks() : [...records.all(taskTable).values()];
  const matching = matchTasks(known, reference);
  const placed = matching.filter((task) => task.node !== undefined && !hasEnded(task));
  const [first] = matching;
  const [service = ""] = first === undefined ? reference.split(".") : [serviceNameOf(first)];
  const isService =
    first !== undefined ||
    (node.isManager
      ? Services.of(node.manager)
          .all()
          .some(({ spec }) => spec.Name === service)
      : [...records.all(virtualTable).values()].some(({ name }) => name === service));
  if (!isService) return undefined;
  const commands = `See weft service ps ${service} and weft service logs ${service}${node.isManager ? "" : " on a manager"}`;
  if (placed.length === 0)
    return `service ${service} has no such task running${node.isManager ? "" : " on this node"}. ${commands}`;
  const isLocal = (task: TaskRecord) => task.node === records.member?.node;
  const places = [...placed.filter(isLocal), ...placed.filter((task) => !isLocal(task))]
    .slice(0, maxListed)
    .map((task) => {
      const hostname = records.nodes.find(({ id }) => id === task.node)?.hostname;
      return `task ${task.name} runs on ${isLocal(task) ? "this node" : hostname}`;
    });
  return `${places.join(", ")}. Use weft service exec, or use the full task name on its node. ${commands}`;
}
