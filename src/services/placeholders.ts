import type { ServiceSpec, TaskContainer } from "../api/index.ts";
import type { NodeRecord } from "../cluster/index.ts";
import { checkHostname } from "../cnm/index.ts";
import {
  type Id,
  isDiscoverySocket,
  serviceLabel,
  shortId,
  stackLabel,
  taskLabel,
  WeftError,
} from "../core/index.ts";
import {
  hostPortsOf,
  type ServiceRecord,
  serviceNameOf,
  type TaskRecord,
  type TaskTemplate,
  taskName,
} from "./records.ts";

/** A task with all that its node needs to run it. Its sandbox has no placeholders. */
export type FilledTask = TaskRecord & Pick<TaskTemplate, "container" | "ports" | "secrets" | "health">;

/** A task that has got its node. */
interface PlacedTask {
  readonly task: Pick<TaskRecord, "id" | "name" | "slot" | "service">;
  readonly template: Pick<TaskTemplate, "container" | "labels">;
  readonly node: Pick<NodeRecord, "id" | "hostname" | "machine">;
}

/**
 * The names are Docker's (docs.docker.com/engine/swarm/services, "Create services using templates"). The ids are the short ones of the
 * listings, because a whole id fills a host name.
 */
const values = new Map<string, (placed: PlacedTask) => string>([
  [".Service.ID", ({ task }) => shortId(task.service)],
  [".Service.Name", ({ task }) => serviceNameOf(task)],
  [".Node.ID", ({ node }) => shortId(node.id)],
  [".Node.Hostname", ({ node }) => node.hostname],
  [".Node.Platform.OS", () => "linux"],
  [".Node.Platform.Architecture", ({ node }) => node.machine?.architecture ?? ""],
  [".Task.ID", ({ task }) => shortId(task.id)],
  [".Task.Name", ({ task }) => task.name],
  [".Task.Slot", ({ task, node }) => (task.slot === 0 ? shortId(node.id) : String(task.slot))], // a global service has no slots
]);
const placeholder = /\{\{([^{}]*)\}\}/g;
/** Go's templates have two forms for a member of a map. */
const labelPlaceholder = /^(?:index\s+\.Service\.Labels\s+["`](.*)["`]|\.Service\.Labels\.(\w+))$/;

/** The label by which Docker's tools know a stack's services and containers. */
export const dockerStackLabel = "com.docker.stack.namespace";

/** Returns the value of what stands between the braces of a placeholder. Undefined if weft does not know it. */
function valueFor(expression: string, placed: PlacedTask): string | undefined {
  const [isLabel, quoted, plain = ""] = labelPlaceholder.exec(expression.trim()) ?? [];
  if (isLabel === undefined) return values.get(expression.trim())?.(placed);
  return new Map(Object.entries(placed.template.labels)).get(quoted ?? plain) ?? "";
}

/**
 * Returns the sandbox that a service's last task would have on a node with this name. Throws INVALID_REQUEST for an unknown placeholder.
 * A variable may have a template for the task's own program, so there only those about a service, a node or a task count.
 */
export function exampleContainer(spec: ServiceSpec, hostname = "n"): TaskContainer {
  const id = "0".repeat(64) as Id; // only its length matters
  const slot = spec.Mode === "global" ? 0 : spec.Replicas;
  const task = { id, slot, name: taskName(spec.Name, slot, id), service: id };
  const container = filledContainer({
    task,
    template: { container: spec.Container, labels: spec.Labels },
    node: { id, hostname },
  });
  const left = (text: string) => text.match(placeholder) ?? [];
  const [unknown] = [
    ...[container.Hostname, ...container.Command.Mounts.map(({ Source }) => Source)].flatMap(left),
    ...container.Command.Env.flatMap(left).filter((text) => /[{\s(]\.(Service|Node|Task)\./.test(text)),
  ];
  if (unknown === undefined) return container;
  throw new WeftError(
    "INVALID_REQUEST",
    `unknown placeholder ${unknown}: use one of ${[...values.keys()].join(", ")}, index .Service.Labels "KEY"`,
  );
}

/** Throws as {@link exampleContainer} does, and INVALID_NAME if a service's last task could have its host name on none of `nodes`. */
export function checkTaskHostname(spec: ServiceSpec, nodes: readonly Pick<NodeRecord, "hostname">[]): void {
  const [shortest] = nodes.map((node) => node.hostname).sort((a, b) => a.length - b.length);
  checkHostname("hostname", exampleContainer(spec, shortest).Hostname);
}

/** Returns the labels of a service that its placeholders name. Its nodes need no others. */
export function namedLabels({
  Labels,
  Container: { Hostname, Command },
}: ServiceSpec): Record<string, string> {
  const ofMounts = Command.Mounts.flatMap(({ Source, Volume }) => [
    Source,
    ...Object.values(Volume?.Options ?? {}),
  ]);
  const keys = [Hostname, ...Command.Env, ...ofMounts]
    .flatMap((text) => [...text.matchAll(placeholder)])
    .flatMap(([, expression = ""]) => labelPlaceholder.exec(expression.trim())?.slice(1) ?? []);
  return Object.fromEntries(Object.entries(Labels).filter(([key]) => keys.includes(key)));
}

/** Fills in the placeholders that are the same for all tasks of a slot. Those for the node need `node`. */
export function fillForSlot(
  text: string,
  { id, spec }: Pick<ServiceRecord, "id" | "spec">,
  slot: number,
  node?: PlacedTask["node"],
): string {
  const placed = {
    task: { id, slot, name: taskName(spec.Name, slot, id), service: id },
    template: { container: spec.Container, labels: spec.Labels },
    node: node ?? { id, hostname: "" },
  };
  return text.replace(placeholder, (whole, name: string) =>
    node === undefined && name.includes(".Node.") ? `{{${name.trim()}}}` : (valueFor(name, placed) ?? whole),
  );
}

/** Returns a task as it runs on `node`. Without a node, the sandbox keeps its placeholders. */
export function fillTask(
  task: TaskRecord,
  template: TaskTemplate,
  node: PlacedTask["node"] | undefined,
): FilledTask {
  const { container, secrets, health } = template;
  return {
    ...task,
    ports: hostPortsOf(template),
    secrets,
    health,
    container: node ? filledContainer({ task, template, node }) : container,
  };
}

/** Returns a task's sandbox with its labels, and with values for the placeholders in its host name, its variables and its mounts. */
function filledContainer(placed: PlacedTask): TaskContainer {
  const { task, template, node } = placed;
  const { Hostname, Labels, Command } = template.container;
  const fill = (text: string) =>
    text.replace(placeholder, (whole, name: string) => valueFor(name, placed) ?? whole);
  const Mounts = Command.Mounts.map(({ Volume, ...mount }) => ({
    ...mount,
    Source: fill(mount.Source),
    ReadOnly: mount.ReadOnly || isDiscoverySocket(mount.Source), // or the task could change the socket's mode for all others
    ...(Volume && {
      Volume: {
        ...Volume,
        Options: Object.fromEntries(Object.entries(Volume.Options).map(([key, text]) => [key, fill(text)])),
      },
    }),
  }));
  return {
    ...template.container,
    Hostname: fill(Hostname),
    Labels: {
      ...Labels,
      [serviceLabel]: serviceNameOf(task),
      [taskLabel]: task.id,
      // Dashboards and log collectors find a swarm's containers by these.
      ...(Labels[stackLabel] !== undefined && { [dockerStackLabel]: Labels[stackLabel] }),
      "com.docker.swarm.service.name": serviceNameOf(task),
      "com.docker.swarm.service.id": task.service,
      "com.docker.swarm.task.name": task.name,
      "com.docker.swarm.task.id": task.id,
      "com.docker.swarm.node.id": node.id,
    },
    Command: { ...Command, Env: Command.Env.map(fill), Mounts },
  };
}
