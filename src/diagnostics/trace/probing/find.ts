import type { NodeRpc } from "../../../cluster/index.ts";
import { type Id, type IpAddress, isWeftError, WeftError } from "../../../core/index.ts";
import type { Controller } from "../../../network/cnm/index.ts";
import {
  hasEnded,
  matchTasks,
  nodesWithTasks,
  serviceNameOf,
  stackNameTable,
  type TaskRecord,
  taskTable,
  templateTable,
  whereTasksRun,
} from "../../../services/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { locateRpc } from "../protocol/rpcs.ts";
import type { NameOwner } from "../verdict/names.ts";
import { pickComposeContainer } from "./compose-service.ts";

/** Where probes are sent from: a container, or the node's host namespace if none is set. */
export interface TraceSource {
  readonly node: Id;
  readonly container?: string | undefined;
}

/** Per-node timeout for trace RPCs. */
export const rpcTimeoutMs = 5000;

/**
 * Resolves a trace source, trying a local container, a task, a node, a container on another node, and then a
 * Compose service. For a service, returns its replicas, the best one to probe from first. Throws
 * CONTAINER_NOT_FOUND or AMBIGUOUS_ID.
 */
export async function findSources(
  { node, controller }: TraceDeps,
  reference: string,
): Promise<readonly [TraceSource, ...TraceSource[]]> {
  const { nodeRpc, records } = node;
  const [name = "", hostname] = reference.split("@");
  const matchesNode = (id: Id) => hostname === undefined || nodeRpc.hostnameOf(id) === hostname;
  const local = matchesNode(nodeRpc.own)
    ? controller.sandboxes().find(({ containerId }) => containerId === name)
    : undefined;
  if (local !== undefined)
    return [{ node: nodeRpc.own, container: local.info().hostNetns ? undefined : name }];

  const matches = matchTasks(knownTasks(node), name);
  const [task, ...replicas] = matches
    .filter(({ spec }) => spec.desiredState === "running" || matches.length === 1)
    .filter(
      (one) =>
        one.node !== undefined && matchesNode(one.node) && !hasEnded(one) && one.status.state !== "assigned",
    )
    .sort(
      (a, b) =>
        Number(b.status.state === "running") - Number(a.status.state === "running") ||
        Number(b.node === nodeRpc.own) - Number(a.node === nodeRpc.own) ||
        a.slot - b.slot,
    )
    .flatMap((one): TraceSource[] => {
      const template = node.isManager
        ? templateTable.get(node.manager.store, one.spec.template)
        : records.get(templateTable, one.spec.template);
      const container = template?.container.NetworkMode === "host" ? undefined : one.name;
      return one.node === undefined ? [] : [{ node: one.node, container }];
    });
  if (task !== undefined) return [task, ...replicas];

  const host = [nodeRpc.own, ...records.nodes.map(({ id }) => id)].find(
    (id) => nodeRpc.hostnameOf(id) === reference,
  );
  if (host !== undefined) return [{ node: host }];

  const { containers, unreachable } = await locate(nodeRpc, name);
  const found = containers.filter((one) => !one.isAlias && matchesNode(one.node));
  const [first, second] = found;
  const sourceOf = (one: (typeof found)[number]) => ({
    node: one.node,
    container: one.isOnHostNetwork ? undefined : one.container,
  });
  if (first !== undefined && second === undefined) return [sourceOf(first)];
  if (first !== undefined)
    throw new WeftError(
      "AMBIGUOUS_ID",
      `container ${name} exists on multiple nodes. Specify ${found.map((one) => `${name}@${one.hostname}`).join(" or ")}`,
    );
  const candidates = containers.filter((one) => matchesNode(one.node));
  const ofService = pickComposeContainer(name, candidates, (one) => `${one.container}@${one.hostname}`);
  if (ofService !== undefined) {
    const others = candidates.filter((one) => one !== ofService && one.project !== undefined);
    return [sourceOf(ofService), ...others.map(sourceOf)];
  }
  const [failed] = node.isManager ? unreachable.filter((one) => matchesNode(one.node)) : [];
  if (failed !== undefined && !controller.sandboxes().some(({ id }) => id.startsWith(reference)))
    throw new WeftError(
      "NODE_UNREACHABLE",
      `container ${name} not found on any reachable node. Could not query ${failed.hostname}: ${failed.failure}`,
    );
  return [
    {
      node: nodeRpc.own,
      container: byId(controller, reference, whereTasksRun(node, name) ?? adviceOn(node)),
    },
  ];
}

/** A worker knows only its own tasks. */
function knownTasks(node: TraceDeps["node"]) {
  return node.isManager ? taskTable.list(node.manager.store) : [...node.records.all(taskTable).values()];
}

/** Returns the task that a container is, if it is one. */
export function taskOf({ node }: TraceDeps, container: string | undefined): TaskRecord | undefined {
  return knownTasks(node).find(({ name }) => name === container);
}

export function serviceOf(deps: TraceDeps, container: string | undefined): string | undefined {
  const task = taskOf(deps, container);
  return task && serviceNameOf(task);
}

/**
 * Returns the distinct services or containers behind a name with several addresses. Throws AMBIGUOUS_ID if they
 * are the services of several Compose projects.
 */
export async function findMatches(
  { node, controller }: TraceDeps,
  name: string,
  resolved: readonly IpAddress[],
): Promise<readonly string[]> {
  if (resolved.length < 2) return [];
  const services = controller.services().filter(({ vips }) => vips.some((vip) => resolved.includes(vip)));
  if (services.length > 0) return services.map((service) => `service ${service.name}`);
  const { containers } = await locate(node.nodeRpc, name);
  const targets = containers.flatMap((one) =>
    one.addresses.filter((address) => resolved.includes(address)).map((address) => ({ ...one, address })),
  );
  pickComposeContainer(name, targets, ({ address }) => address);
  // Replicas that aren't tasks differ only in a number at the end.
  const groups = new Map(
    targets.map(({ container, service }) => [service ?? container.replace(/[-_]?\d+$/, ""), container]),
  );
  return [...groups.values()].map((container) => `container ${container}`);
}

function adviceOn({ member, isManager }: TraceDeps["node"]): string {
  const elsewhere =
    member !== undefined && !isManager ? ". Only a manager can start a trace on another node" : "";
  return `the source must be running, and Docker or Podman containers must be on a weft network${elsewhere}`;
}

function byId(controller: Controller, reference: string, advice: string): string {
  try {
    if (reference.length >= 12) return controller.sandbox(reference).containerId;
  } catch (error) {
    if (!isWeftError(error, "SANDBOX_NOT_FOUND")) throw error;
  }
  throw new WeftError("CONTAINER_NOT_FOUND", `no container, service or node named ${reference}: ${advice}`);
}

/** Searches the whole cluster for a service or container with that name, waiting `idleMs` for each node. */
export async function findNameOwner(
  { node, controller }: TraceDeps,
  source: TraceSource,
  name: string,
  idleMs: number,
): Promise<NameOwner | undefined> {
  const plain = name.replace(/^(tasks|peers)\./, "");
  const all = controller.services();
  const stack = all.find((one) => source.container?.startsWith(`${one.name}.`))?.stack;
  const isOwned = stack && node.records.get(stackNameTable, stack)?.names.includes(plain.toLowerCase());
  const services = all.filter((one) =>
    isOwned
      ? one.stack === stack && one.aliases.some((alias) => alias.toLowerCase() === plain.toLowerCase())
      : one.name === plain || one.aliases.includes(plain),
  );
  if (isOwned && services.length === 0) return { text: `stack ${stack}`, isStack: true, networks: [] };
  const overlays = new Map(node.records.networks.map((overlay) => [overlay.id, overlay.name]));
  if (services[0] !== undefined)
    return {
      text: `service ${services[0].name}`,
      hasNoReadyTask: [...nodesWithTasks(node.records, services[0]).values()].every((count) => count === 0),
      networks: services.map(({ network }) => ({ name: overlays.get(network) ?? "", isReachable: true })),
    };
  const { containers: found } = await locate(node.nodeRpc, name, idleMs);
  const container = found.find((one) => one.node === source.node) ?? found[0];
  const isShared = (network: string) =>
    container?.node === source.node || [...overlays.values()].includes(network);
  return (
    container && {
      text: `container ${container.container} on ${container.hostname}`,
      addresses: container.addresses,
      networks: container.networks.map((network) => ({ name: network, isReachable: isShared(network) })),
    }
  );
}

async function locate(nodeRpc: NodeRpc, name: string, idleMs = rpcTimeoutMs) {
  const responses = await nodeRpc.collect(locateRpc, { name }, { nodes: "all", idleMs });
  return {
    containers: responses.flatMap(({ node, hostname, items }) =>
      items.map((item) => ({ ...item, node, hostname })),
    ),
    unreachable: responses.filter(({ failure }) => failure !== undefined),
  };
}
