import type { ServiceSpec, TaskSandbox } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import { checkHostname } from "../../cnm/index.ts";
import { type Id, shortId, WeftError } from "../../core/index.ts";
import { type ServiceRecord, type TaskRecord, taskName } from "../records.ts";

/** A task that has got its node. */
interface PlacedTask {
  readonly service: Pick<ServiceRecord, "id" | "spec">;
  readonly task: Pick<TaskRecord, "id" | "name" | "slot" | "sandbox">;
  readonly node: Pick<NodeRecord, "id" | "hostname">;
}

/**
 * The names are Docker's (docs.docker.com/engine/swarm/services, "Create services using templates"). The ids are the short ones of the
 * listings, because a whole id fills a host name.
 */
const values = new Map<string, (placed: PlacedTask) => string>([
  [".Service.ID", ({ service }) => shortId(service.id)],
  [".Service.Name", ({ service }) => service.spec.Name],
  [".Node.ID", ({ node }) => shortId(node.id)],
  [".Node.Hostname", ({ node }) => node.hostname],
  [".Task.ID", ({ task }) => shortId(task.id)],
  [".Task.Name", ({ task }) => task.name],
  [".Task.Slot", ({ task, node }) => (task.slot === 0 ? shortId(node.id) : String(task.slot))], // a global service has no slots
]);
const placeholder = /\{\{([^{}]*)\}\}/g;

/**
 * Throws INVALID_REQUEST if a service's host name has an unknown placeholder, and INVALID_NAME if its last task could have the name on
 * none of `nodes`.
 */
export function checkTaskHostname(spec: ServiceSpec, nodes: readonly Pick<NodeRecord, "hostname">[]): void {
  for (const [whole, name = ""] of spec.Sandbox.Hostname.matchAll(placeholder))
    if (!values.has(name.trim()))
      throw new WeftError(
        "INVALID_REQUEST",
        `unknown placeholder ${whole}: use one of ${[...values.keys()].join(", ")}`,
      );
  const id = "0".repeat(64) as Id; // only its length matters
  const slot = spec.Mode === "global" ? 0 : spec.Replicas;
  const task = { id, slot, name: taskName(spec.Name, slot, id), sandbox: spec.Sandbox };
  const [hostname = "n"] = nodes.map((node) => node.hostname).sort((a, b) => a.length - b.length);
  checkHostname("hostname", filledSandbox({ service: { id, spec }, task, node: { id, hostname } }).Hostname);
}

/** Returns a task's sandbox with values for the placeholders in its host name and its variables. Other braces stay. */
export function filledSandbox(placed: PlacedTask): TaskSandbox {
  const { sandbox } = placed.task;
  const fill = (text: string) =>
    text.replace(placeholder, (whole, name: string) => values.get(name.trim())?.(placed) ?? whole);
  return {
    ...sandbox,
    Hostname: fill(sandbox.Hostname),
    Command: { ...sandbox.Command, Env: sandbox.Command.Env.map(fill) },
  };
}
