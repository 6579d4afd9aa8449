import type { ClusterNode } from "../cluster/index.ts";
import { shortId } from "../core/index.ts";
import { Services } from "./manager/services.ts";
import { hasEnded, serviceNameOf, type TaskRecord, taskTable, virtualTable } from "./records.ts";

/** How many tasks a message names. */
const mostNamed = 3;

/** Returns the tasks that a user means by a task's name or id, a slot such as `web.1`, or a service's name. */
export function tasksCalled(tasks: readonly TaskRecord[], reference: string): readonly TaskRecord[] {
  return tasks.filter(
    ({ id, name }) =>
      `${name}.`.startsWith(`${reference}.`) ||
      (id.startsWith(reference) && reference.startsWith(shortId(id))),
  );
}

/**
 * Says where to find the service or task that a user has named in the place of a sandbox. Returns undefined if this node knows none of
 * this name. A worker knows only its own tasks, and the names of the services on the cluster's networks.
 */
export function whereTasksRun(node: ClusterNode, reference: string): string | undefined {
  const { records } = node;
  const known = node.isManager ? Services.of(node.manager).tasks() : [...records.all(taskTable).values()];
  const called = tasksCalled(known, reference);
  const placed = called.filter((task) => task.node !== undefined && !hasEnded(task));
  const [first] = called;
  const [service = ""] = first === undefined ? reference.split(".") : [serviceNameOf(first)];
  const isService =
    first !== undefined ||
    (node.isManager
      ? Services.of(node.manager)
          .all()
          .some(({ spec }) => spec.Name === service)
      : [...records.all(virtualTable).values()].some(({ name }) => name === service));
  if (!isService) return undefined;
  const commands = `see weft service ps ${service} and weft service logs ${service}${node.isManager ? "" : " on a manager"}`;
  if (placed.length === 0)
    return `service ${service} runs no such task${node.isManager ? "" : " on this node"}: ${commands}`;
  const isOwn = (task: TaskRecord) => task.node === records.member?.node;
  const places = [...placed.filter(isOwn), ...placed.filter((task) => !isOwn(task))]
    .slice(0, mostNamed)
    .map((task) => {
      const hostname = records.nodes.find(({ id }) => id === task.node)?.hostname;
      return `task ${task.name} runs on ${isOwn(task) ? "this node" : hostname}`;
    });
  return `${places.join(", ")}: use weft service exec, or a task's whole name on its node, or ${commands}`;
}
