import { isGlobal, type ServiceSpec, type TaskContainer } from "../../api/index.ts";
import type { NodeRecord } from "../../cluster/index.ts";
import {
  type Id,
  isDiscoverySocket,
  multipleWritersLabel,
  oneOffLabel,
  serviceLabel,
  shortId,
  stackLabel,
  taskLabel,
  WeftError,
} from "../../core/index.ts";
import { checkHostname } from "../../network/cnm/index.ts";
import {
  type ServiceRecord,
  serviceNameOf,
  type TaskRecord,
  type TaskTemplate,
  taskName,
} from "./records.ts";

/** A task together with everything needed to run it. Template placeholders are already expanded. */
export type FilledTask = TaskRecord & Pick<TaskTemplate, "container" | "ports" | "secrets" | "health">;

/** A task that has been assigned to a node. */
interface PlacedTask {
  readonly task: Pick<TaskRecord, "id" | "name" | "slot" | "service"> & Partial<Pick<TaskRecord, "spec">>;
  readonly template: Pick<TaskTemplate, "container" | "labels">;
  readonly node: Pick<NodeRecord, "id" | "hostname" | "machine">;
}

/**
 * Placeholder names match Docker's (docs.docker.com/engine/swarm/services, "Create services using
 * templates"). IDs are shortened because a full ID would use up an entire hostname.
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
/** Matches both Go template forms of a map lookup. */
const labelPlaceholder = /^(?:index\s+\.Service\.Labels\s+["`](.*)["`]|\.Service\.Labels\.(\w+))$/;

/** The label Docker tooling uses to identify a stack's services and containers. */
export const dockerStackLabel = "com.docker.stack.namespace";

/** Evaluates a placeholder expression. Returns undefined if it is not supported. */
function valueFor(expression: string, placed: PlacedTask): string | undefined {
  const [isLabel, quoted, plain = ""] = labelPlaceholder.exec(expression.trim()) ?? [];
  if (isLabel === undefined) return values.get(expression.trim())?.(placed);
  return new Map(Object.entries(placed.template.labels)).get(quoted ?? plain) ?? "";
}

/**
 * Expands a sample container spec for validation, using the highest replica number. Throws INVALID_REQUEST
 * for an unknown placeholder. Environment variables may hold the application's own templates, so only
 * .Service, .Node and .Task placeholders are checked there.
 */
export function exampleContainer(spec: ServiceSpec, hostname = "n"): TaskContainer {
  const id = "0".repeat(64) as Id; // only its length matters
  const slot = isGlobal(spec) ? 0 : spec.Replicas;
  const task = { id, slot, name: taskName(spec.Name, slot, id), service: id };
  const container = filledContainer({
    task,
    template: { container: spec.Container, labels: spec.Labels },
    node: { id, hostname },
  });
  const placeholdersIn = (text: string) => text.match(placeholder) ?? [];
  const [unknown] = [
    ...[container.Hostname, ...container.Command.Mounts.map(({ Source }) => Source)].flatMap(placeholdersIn),
    ...container.Command.Env.flatMap(placeholdersIn).filter((text) =>
      /[{\s(]\.(Service|Node|Task)\./.test(text),
    ),
  ];
  if (unknown === undefined) return container;
  throw new WeftError(
    "INVALID_REQUEST",
    `unknown placeholder ${unknown}. Valid placeholders: ${[...values.keys()].join(", ")}, index .Service.Labels "KEY"`,
  );
}

/**
 * Throws INVALID_NAME if the expanded hostname would be invalid on every node. Also propagates errors from
 * {@link exampleContainer}.
 */
export function checkTaskHostname(spec: ServiceSpec, nodes: readonly Pick<NodeRecord, "hostname">[]): void {
  const [shortest] = nodes.map((node) => node.hostname).sort((a, b) => a.length - b.length);
  checkHostname("hostname", exampleContainer(spec, shortest).Hostname);
}

/** Returns the service labels that template placeholders use. Nodes don't need the others. */
export function referencedLabels({
  Labels,
  Container: { Hostname, Command },
}: ServiceSpec): Record<string, string> {
  const mountValues = Command.Mounts.flatMap(({ Source, Volume }) => [
    Source,
    ...Object.values(Volume?.Options ?? {}),
  ]);
  const keys = [Hostname, ...Command.Env, ...mountValues]
    .flatMap((text) => [...text.matchAll(placeholder)])
    .flatMap(([, expression = ""]) => labelPlaceholder.exec(expression.trim())?.slice(1) ?? []);
  return Object.fromEntries(Object.entries(Labels).filter(([key]) => keys.includes(key)));
}

/** Expands the placeholders shared by all tasks in a slot. Node placeholders require `node`. */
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

/** Expands a task's template for `node`. Without a node, placeholders are left as they are. */
export function fillTask(
  task: TaskRecord,
  template: TaskTemplate,
  node: PlacedTask["node"] | undefined,
): FilledTask {
  const { container, secrets, health } = template;
  return {
    ...task,
    ports: template.ports,
    secrets,
    health,
    container: node ? filledContainer({ task, template, node }) : container,
  };
}

/** Adds the task labels and expands placeholders in the hostname, environment and mounts. */
function filledContainer(placed: PlacedTask): TaskContainer {
  const { task, template, node } = placed;
  const { Hostname, Labels, Command } = template.container;
  const fill = (text: string) =>
    text.replace(placeholder, (whole, name: string) => valueFor(name, placed) ?? whole);
  const Mounts = Command.Mounts.map(({ Volume, ...mount }) => ({
    ...mount,
    Source: fill(mount.Source),
    ReadOnly: mount.ReadOnly || isDiscoverySocket(mount.Source), // or the task could chmod the shared socket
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
      ...(task.spec?.isOneOff && { [oneOffLabel]: "true" }),
      ...(task.spec?.sharing === "anyone" && { [multipleWritersLabel]: "true" }),
      // Dashboards and log collectors identify Swarm containers by these labels.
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
