import type { ServicePort, ServiceSpec } from "../../api/index.ts";
import type { VirtualService } from "../../balancer/index.ts";
import {
  assignAddresses,
  type ClusterNetwork,
  type ClusterNetworkRequest,
  freeAll,
  mtuProblemIn,
  networkTable,
  nodeTable,
} from "../../cluster/index.ts";
import { type Clock, compact, deepEqual, stackLabel, WeftError } from "../../core/index.ts";
import { overlayOption } from "../../drivers/index.ts";
import { loginTable, type SecretParts } from "../../secrets/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import { checkTaskHostname } from "../placeholders.ts";
import { type ServiceRecord, serviceTable, virtualIdOf, virtualTable } from "../records.ts";
import { checkSpec } from "./check-spec.ts";
import { withSecretVersions } from "./service-secrets.ts";
import type { TaskIndex } from "./task-index.ts";
import { taskSettings } from "./task-template.ts";
import { type UsedNetwork, usedNetworks } from "./used-networks.ts";

/** What a change of a service needs besides the records. */
export interface ServiceParts extends SecretParts {
  readonly clock: Clock;
  /** It has to match the transaction. */
  readonly index: TaskIndex;
  readonly createNetwork: (transaction: Transaction, request: ClusterNetworkRequest) => ClusterNetwork;
}

/**
 * The network of services that name no network. weft creates it for the first such service, unless a user has created it. Its services
 * have not asked to meet, so they reach only each other's published ports.
 */
const ingress: ClusterNetworkRequest = {
  name: "ingress",
  ipv6: true,
  internal: false,
  subnets: [],
  options: { [overlayOption.icc]: "false" },
  labels: {},
};

/** The ports that weft chooses from, as in Docker's swarm. */
const chosenPorts = { first: 30_000, last: 32_767 } as const;

/**
 * Creates a service, or gives the service `previous` a new configuration, with its networks, ports and VIPs. Throws SERVICE_EXISTS,
 * NETWORK_NOT_FOUND, SECRET_NOT_FOUND, PORT_IN_USE, PORTS_EXHAUSTED, NO_AVAILABLE_ADDRESSES and the errors of {@link checkSpec} and
 * {@link checkTaskHostname}.
 */
export function putService(
  transaction: Transaction,
  parts: ServiceParts,
  desired: ServiceSpec,
  previous?: ServiceRecord,
): ServiceRecord {
  checkSpec(desired, previous?.spec);
  checkTaskHostname(desired, nodeTable.list(transaction));
  const isOther = ({ id }: ServiceRecord) => id !== previous?.id;
  if (serviceTable.find(transaction, "name", desired.Name.toLowerCase()).some(isOther))
    throw new WeftError("SERVICE_EXISTS", `service with name ${desired.Name} already exists`);
  const networks = networksOf(transaction, parts, desired);
  const spec: ServiceSpec = {
    ...withSecretVersions(transaction, desired),
    Ports: allocatePorts(
      desired.Ports,
      previous?.spec.Ports ?? [],
      serviceTable.list(transaction).filter(isOther),
    ),
    Sandbox: { ...desired.Sandbox, Networks: networks.map(({ endpoint }) => endpoint) },
  };
  const now = parts.clock.now();
  if (previous !== undefined && deepEqual(spec, previous.spec) && previous.update?.state !== "paused") {
    noteRequestAfterRollback(transaction, previous, now);
    return previous;
  }
  const service =
    previous === undefined
      ? { id: parts.newId(), created: now, updated: now, version: 1, taskVersion: 1, spec }
      : changed(previous, spec, now);
  putVirtuals(transaction, service, usedNetworks(networkTable.list(transaction), parts.index, service));
  serviceTable.put(transaction, service.id, service);
  return service;
}

/**
 * Gives a service its previous configuration. `message` says why. Tasks that still have this configuration stay. Throws INVALID_REQUEST
 * if there is no previous configuration, and the errors of {@link putService} if its network or port is no longer available.
 */
export function rollBackService(
  transaction: Transaction,
  parts: ServiceParts,
  service: ServiceRecord,
  message: string,
): void {
  if (service.previous === undefined)
    throw new WeftError("INVALID_REQUEST", `service ${service.spec.Name} has no earlier configuration`);
  const { spec, taskVersion } = service.previous;
  const { previous: _, ...restored } = putService(transaction, parts, spec, service);
  const update = {
    state: "rolling-back",
    message,
    since: restored.version,
    changed: parts.clock.now(),
  } as const;
  serviceTable.put(transaction, service.id, { ...restored, taskVersion, update });
}

/** Deletes a service and frees its VIPs and ports. The orchestrator then stops its tasks. */
export function deleteService(transaction: Transaction, service: ServiceRecord): void {
  putVirtuals(transaction, service, []);
  serviceTable.delete(transaction, service.id);
  loginTable.delete(transaction, service.id);
}

/** Throws NETWORK_HAS_ENDPOINTS if services use an overlay network. */
export function refuseUsedByServices(reader: StoreReader, { id, name }: ClusterNetwork): void {
  const users = virtualTable.list(reader).filter(({ network }) => network === id);
  if (users.length > 0)
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `network ${name} is in use by service ${users.map((user) => user.name).join(", ")}: remove the service first`,
    );
}

/** A command takes an update that has ended after the service's last request for its own. So a request that changes nothing has to count. */
function noteRequestAfterRollback(transaction: Transaction, service: ServiceRecord, now: number): void {
  const { update } = service;
  if (update?.state === "rolled-back" && update.changed >= service.updated)
    serviceTable.put(transaction, service.id, { ...service, updated: Math.max(now, update.changed + 1) });
}

function changed(service: ServiceRecord, spec: ServiceSpec, now: number): ServiceRecord {
  const version = service.version + 1;
  const update = { state: "updating", message: "", since: version, changed: now } as const;
  const next = { ...service, version, updated: now, spec };
  if (deepEqual(spec, service.spec)) return { ...next, update }; // the same request again continues a paused update
  // A rollback must not lead to a configuration that has never reached all tasks.
  const isUnfinished = service.update?.state === "updating" || service.update?.state === "paused";
  const previous = (isUnfinished && service.previous) || {
    spec: service.spec,
    taskVersion: service.taskVersion,
  };
  const keepsTasks =
    spec.ForceUpdate === service.spec.ForceUpdate &&
    spec.MaxReplicasPerNode === service.spec.MaxReplicasPerNode &&
    deepEqual(taskSettings(spec), taskSettings(service.spec));
  if (!keepsTasks) return { ...next, previous, taskVersion: version, update };
  const triesAnotherWay = service.update?.state === "paused" && !deepEqual(spec.Update, service.spec.Update);
  return triesAnotherWay ? { ...next, previous, update } : { ...next, previous };
}

interface ServiceNetwork {
  readonly endpoint: ServiceSpec["Sandbox"]["Networks"][number];
  readonly overlay: ClusterNetwork;
}

/** Finds a service's networks. Adds `ingress` if the service has no network, or none that can take its ports. */
function networksOf(
  transaction: Transaction,
  parts: ServiceParts,
  { Sandbox, Ports }: ServiceSpec,
): readonly ServiceNetwork[] {
  if (Sandbox.NetworkMode !== "") return [];
  const overlays = networkTable.list(transaction);
  const attach = (endpoint: ServiceNetwork["endpoint"]): ServiceNetwork => {
    const { Network } = endpoint;
    const found = overlays.find(({ id, name }) => name === Network || id === Network);
    if (found === undefined && Network !== ingress.name)
      throw new WeftError(
        "NETWORK_NOT_FOUND",
        `network ${Network} not found: a service needs networks of the whole cluster, made with weft network create -d overlay`,
      );
    // Nobody has asked for IPv6, and a VPN between the nodes may leave no room for it.
    const overlay =
      found ??
      parts.createNetwork(transaction, {
        ...ingress,
        ipv6: mtuProblemIn(transaction, ingress) === undefined,
      });
    return { overlay, endpoint: { ...endpoint, Network: overlay.name } };
  };
  const networks = Sandbox.Networks.map(attach);
  const isClosed = () => Ports.length > 0 && networks.every(({ overlay }) => overlay.internal);
  if (networks.length === 0 || isClosed()) networks.push(attach({ Network: ingress.name }));
  if (isClosed())
    throw new WeftError(
      "INVALID_REQUEST",
      "network ingress is internal and cannot publish ports: add another network to the service",
    );
  if (new Set(networks.map(({ overlay }) => overlay.id)).size < networks.length)
    throw new WeftError("INVALID_REQUEST", "the service names a network twice: name each network once");
  return networks;
}

/** Returns the ports with a number for each. A port that weft chose before stays. */
function allocatePorts(
  desired: readonly ServicePort[],
  previous: readonly ServicePort[],
  others: readonly ServiceRecord[],
): ServicePort[] {
  const keyOf = ({ Published, Protocol }: ServicePort) => `${Published}/${Protocol}`;
  const holders = new Map(
    others.flatMap(({ spec }) => spec.Ports.map((port) => [keyOf(port), { ...port, name: spec.Name }])),
  );
  const own = new Set(desired.map(keyOf));
  return desired.map((port) => {
    const holder = holders.get(keyOf(port));
    // Services can share a port of mode host, because their tasks get different nodes.
    if (holder !== undefined && (holder.Mode !== "host" || port.Mode !== "host"))
      throw new WeftError(
        "PORT_IN_USE",
        `port ${keyOf(port)} is already in use by service ${holder.name}: choose another port`,
      );
    if (port.Published !== 0) return port;
    const { first, last } = chosenPorts;
    const free = [
      ...previous.filter(({ Target }) => Target === port.Target).map(({ Published }) => Published),
      ...Array.from({ length: last - first + 1 }, (_, i) => first + i).filter(
        (number) => !previous.some(({ Published }) => Published === number),
      ),
    ]
      .map((Published) => ({ ...port, Published }))
      .find((one) => !holders.has(keyOf(one)) && !own.has(keyOf(one)));
    if (free === undefined)
      throw new WeftError(
        "PORTS_EXHAUSTED",
        `services use all ports from ${first} to ${last}: choose a port yourself`,
      );
    own.add(keyOf(free));
    return free;
  });
}

/** Records what the nodes need to know of a service on each of its networks. A VIP stays as long as its network does. */
function putVirtuals(
  transaction: Transaction,
  { id, spec }: ServiceRecord,
  networks: readonly UsedNetwork[],
): void {
  const hasVips = spec.EndpointMode === "vip";
  const previous = virtualTable.list(transaction, id);
  const aliasesIn = (overlay: ClusterNetwork) => {
    const endpoint = spec.Sandbox.Networks.find(({ Network }) => Network === overlay.name);
    // On a network that only old tasks have, the aliases stay as they are.
    return (
      (endpoint ? endpoint.Aliases : previous.find(({ network }) => network === overlay.id)?.aliases) ?? []
    );
  };
  const ports = spec.Ports.filter(({ Mode }) => Mode === "ingress").map(
    ({ Protocol, Published, Target }) => ({ protocol: Protocol, hostPort: Published, port: Target }),
  );
  // The service gets addresses as a node does, so no address can be given twice.
  const vipsIn = (overlay: ClusterNetwork) =>
    overlay.subnets.flatMap(
      ({ subnet }) =>
        assignAddresses(transaction, overlay, id, { subnet, kept: [], chosen: [], count: 1, revision: 0 })
          .addresses,
    );
  const virtuals = networks.map(
    ({ overlay, hasMesh }): VirtualService => ({
      id: virtualIdOf(id, overlay.id),
      network: overlay.id,
      name: spec.Name,
      aliases: aliasesIn(overlay),
      ...compact({ stack: spec.Labels[stackLabel] }),
      vips: hasVips ? vipsIn(overlay) : [],
      balance: spec.Balance,
      ports: hasMesh ? ports : [],
    }),
  );
  for (const { network } of previous) {
    const stays = virtuals.some((virtual) => virtual.network === network);
    if (!stays) virtualTable.delete(transaction, `${id}/${network}`);
    if (!stays || !hasVips) freeAll(transaction, network, id);
  }
  for (const virtual of virtuals)
    if (!previous.some((one) => deepEqual(one, virtual)))
      virtualTable.put(transaction, `${id}/${virtual.network}`, virtual);
}
