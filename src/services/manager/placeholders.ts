import type { TaskSandbox } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import { WeftError } from "../../core/index.ts";
import type { ServiceRecord, TaskRecord } from "../records.ts";

/** A task that has got its node. */
interface PlacedTask {
  readonly service: ServiceRecord;
  readonly task: TaskRecord;
  readonly node: NodeRecord;
}

/** The names are Docker's (docs.docker.com/engine/swarm/services, "Create services using templates"). */
const values = new Map<string, (placed: PlacedTask) => string>([
  [".Service.ID", ({ service }) => service.id],
  [".Service.Name", ({ service }) => service.spec.Name],
  [".Node.ID", ({ node }) => node.id],
  [".Node.Hostname", ({ node }) => node.hostname],
  [".Task.ID", ({ task }) => task.id],
  [".Task.Name", ({ task }) => task.name],
  [".Task.Slot", ({ task }) => String(task.slot)],
]);
const placeholder = /\{\{([^{}]*)\}\}/g;

/** Throws INVALID_REQUEST if a text has a placeholder that weft does not know. */
export function checkPlaceholders(text: string): void {
  for (const [whole, name = ""] of text.matchAll(placeholder))
    if (!values.has(name.trim()))
      throw new WeftError(
        "INVALID_REQUEST",
        `unknown placeholder ${whole}: use one of ${[...values.keys()].join(", ")}`,
      );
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
