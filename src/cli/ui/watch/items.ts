import type { ContainerSummary, Network, Node, NodeList, Service, Task } from "../../../api/index.ts";
import { hasEnded, replicasText, shortTaskName } from "../../../api/status/index.ts";
import { composeProjectLabel, serviceLabel, shortId, stackLabel, taskLabel } from "../../../core/index.ts";
import { sanitize } from "../sanitize.ts";
import { type Item, itemId } from "../snapshot.ts";
import type { DaemonRecords } from "./records.ts";

/** Resolves a network name, as seen from a node, to its map item ID. */
type NetworkIdOf = (name: string, node?: string) => string;

/** Builds the deduplicated map items for nodes, networks, services and containers. */
export function itemsOf(
  records: DaemonRecords,
  lists: readonly NodeList<ContainerSummary>[],
): readonly Item[] {
  const { info, networks, nodes, services, tasks } = records;
  const global = new Set(networks.filter(({ Scope }) => Scope === "global").map(({ Name }) => Name));
  const networkIdOf: NetworkIdOf = (name, node) =>
    itemId("network", name, global.has(name) ? undefined : node);

  const containers = placedContainers(lists, tasks);
  const wantedTasks = tasks.filter(
    ({ DesiredState, State }) => DesiredState === "running" && State !== "complete",
  );

  const all = [
    ...(nodes.length === 0 ? [hostItem(info.Name)] : nodes.map(nodeItem)),
    ...networks.filter(({ ConfigOnly }) => !ConfigOnly).map((network) => networkItem(network, info.Name)),
    ...services.map((service) => serviceItem(service, wantedTasks, networkIdOf)),
    ...containers.map((placed) => containerItem(placed, networkIdOf)),
    ...wantedTasks.map((task) => taskItem(task, networkIdOf)),
    ...containers.flatMap(({ container, node }) => inferredItems(container, node, networkIdOf)),
  ];
  // For duplicate IDs, keep the first item, which is the most detailed.
  const items = new Map<string, Item>();
  for (const item of all) if (!items.has(item.id)) items.set(item.id, item);
  return [...items.values()];
}

/** A container with its node and, if known, its task. */
interface PlacedContainer {
  readonly container: ContainerSummary;
  readonly node: string;
  readonly task: Task | undefined;
  /** True if this is stale data from before the node stopped responding. */
  readonly isStale: boolean;
}

/** Pairs each container with its node and task, omitting those whose task has already finished. */
function placedContainers(
  lists: readonly NodeList<ContainerSummary>[],
  tasks: readonly Task[],
): readonly PlacedContainer[] {
  const taskAt = new Map(tasks.map((task) => [`${task.Name}@${task.Node}`, task]));
  return lists
    .flatMap(({ Node: node, Items, Failure }) =>
      Items.map((container) => ({
        container,
        node,
        task: taskAt.get(`${container.Name}@${node}`),
        isStale: Failure !== undefined,
      })),
    )
    .filter(({ container, task, isStale }) =>
      task === undefined ? !(isStale && serviceOf(container) !== undefined) : !hasEnded(task),
    );
}

/** Returns a task container's service. Also checks the name, because an image can fake the label. */
function serviceOf({
  Name,
  Labels: { [serviceLabel]: service, [taskLabel]: task = "" },
}: ContainerSummary): string | undefined {
  return Name.startsWith(`${service}.`) && task.length >= 12 && Name.endsWith(`.${shortId(task)}`)
    ? service
    : undefined;
}

/** Caps the list, since each network becomes a map item and a malicious node could report any number. */
function networksOf({ Networks }: ContainerSummary): readonly string[] {
  return Networks.slice(0, 100);
}

/** Creates a minimal map item from just a name. */
export function plainItem(kind: Item["kind"], name: string, node?: string): Item {
  return {
    id: itemId(kind, name, node),
    kind,
    name,
    node,
    state: "",
    networks: [],
    addresses: [],
    details: [],
  };
}

/** Returns the name used in per-node results. A duplicate hostname has the node ID appended. */
export function nodeName({ UniqueName, Hostname }: Node): string {
  return UniqueName ?? Hostname;
}

function hostItem(name: string): Item {
  return { ...plainItem("node", name), node: name, state: "this host", traceFrom: name };
}

function nodeItem(node: Node): Item {
  const { Role, Status, Availability, Address, Version, Wireguard, Labels } = node;
  return {
    ...hostItem(nodeName(node)),
    state: `${Role}, ${Status === "ready" && Availability !== "active" ? Availability : Status}`,
    addresses: [Address],
    details: detailsOf({ Availability, Version, WireGuard: Wireguard?.Endpoint }),
    labels: labelsText(Labels),
    traceTo: Address,
  };
}

function networkItem({ Name, Scope, Driver, Internal, IPAM, Labels }: Network, host: string): Item {
  return {
    ...plainItem("network", Name, Scope === "global" ? undefined : host),
    traceTo: IPAM.Config[0]?.Gateway,
    state: Internal ? `${Driver}, internal` : Driver,
    addresses: IPAM.Config.flatMap(({ Subnet }) => Subnet ?? []),
    labels: labelsText(Labels),
  };
}

function serviceItem(service: Service, tasks: readonly Task[], networkIdOf: NetworkIdOf): Item {
  const { Spec, VirtualIPs, UpdateStatus } = service;
  // Prefer a task's network list, which includes the implicitly added `ingress` network.
  const networks = tasks.find((task) => task.Service === Spec.Name)?.Networks ?? Object.keys(VirtualIPs);
  const ports = Spec.Ports.map(({ Published, Target, Protocol }) => `${Published}->${Target}/${Protocol}`);
  return {
    ...plainItem("service", Spec.Name),
    ports: shortPorts(ports),
    state: replicasText(service, " tasks"),
    networks: networks.map((name) => networkIdOf(name)),
    addresses: Object.values(VirtualIPs).flat(),
    details: detailsOf({
      Image: imageName(Spec.Container.Command.Image),
      Mode: Spec.Mode,
      Ports: ports.join("\n"),
      Update: UpdateStatus?.State,
    }),
    stack: Spec.Labels[stackLabel],
    labels: labelsText(Spec.Labels),
    traceFrom: Spec.Name,
    traceTo: Spec.Name,
  };
}

function containerItem({ container, node, task, isStale }: PlacedContainer, networkIdOf: NetworkIdOf): Item {
  const { Name, Engine, State, Status, Image, Ports, Labels } = container;
  const service = task?.Service ?? serviceOf(container);
  // weft doesn't track the process state of Docker or Podman containers, so assume that they are running.
  const state = task?.State ?? (Engine === undefined ? State : "running");
  return {
    ...plainItem("container", Name, node),
    ...(service !== undefined && { name: shortTaskName(Name), service: itemId("service", service) }),
    state: isStale ? "node unreachable" : state,
    isUnreachable: isStale,
    engine: Engine ?? "weft",
    isWaiting: state !== "running" && state !== "created",
    networks: networksOf(container).map((name) => networkIdOf(name, node)),
    addresses: container.IPAddresses,
    ports: shortPorts(Ports.split(", ")),
    details: detailsOf({
      Status: Engine === undefined && !isStale ? Status : undefined,
      Message: task?.Message,
      Image: imageName(Image ?? task?.Image),
      Ports: Ports.replaceAll(", ", "\n"),
    }),
    stack: Labels[stackLabel] ?? Labels[composeProjectLabel],
    labels: labelsText(Labels),
    traceFrom: `${Name}@${node}`,
    traceTo: Name,
  };
}

function taskItem(
  { Name, Node, Service, State, Message, Image, Networks }: Task,
  networkIdOf: NetworkIdOf,
): Item {
  const node = Node === "" ? undefined : Node;
  return {
    ...plainItem("container", Name, node),
    name: shortTaskName(Name),
    service: itemId("service", Service),
    state: State,
    isWaiting: State !== "running",
    networks: Networks.map((name) => networkIdOf(name, node)),
    details: detailsOf({ Message, Image: imageName(Image) }),
    traceFrom: Name,
    traceTo: Name,
  };
}

/** Creates placeholder items for a container's networks and service, in case the daemon can't list them. */
function inferredItems(container: ContainerSummary, node: string, networkIdOf: NetworkIdOf): readonly Item[] {
  const networks = networksOf(container).map((name) => ({
    ...plainItem("network", name, node),
    id: networkIdOf(name, node),
  }));
  const service = serviceOf(container);
  if (service === undefined) return networks;
  return [
    ...networks,
    {
      ...plainItem("service", service),
      stack: container.Labels[stackLabel],
      networks: networks.map(({ id }) => id),
      traceFrom: service,
      traceTo: service,
    },
  ];
}

/** Shortens `0.0.0.0:8080->80/tcp` to `8080→80`, listing a port once for all its host addresses. */
function shortPorts(ports: readonly string[]): readonly string[] {
  const published = ports.filter((port) => port.includes("->"));
  return [...new Set(published.map((port) => port.replace(/^.*:|\/tcp$/g, "").replace("->", "→")))];
}

function detailsOf(texts: Readonly<Record<string, string | undefined>>): Item["details"] {
  return Object.entries(texts).flatMap(([title, text = ""]) => (text === "" ? [] : [[title, text] as const]));
}

/**
 * Lists labels in reverse order. This puts the user's labels before the image's, so that they survive
 * truncation.
 */
function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([key, value]) => sanitize(`${key}=${value}`, 200))
    .reverse()
    .join("\n");
}

function imageName(image: string | undefined): string | undefined {
  return image?.replace(/@sha256:.*/, "");
}
