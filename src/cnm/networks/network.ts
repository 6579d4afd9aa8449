import { type Family, type Id, type IpAddress, type Prefix, WeftError } from "../../core/index.ts";
import type { ParentAnswer, Publishing, Underlay } from "../../drivers/index.ts";
import { eraseLease, networkLeases, type PoolStatus, releaseNetwork } from "../../ipam/index.ts";
import { hostNetns } from "../../kernel/index.ts";
import { isMeshed } from "../balancing/mesh.ts";
import {
  type CnmContext,
  driverOf,
  endpointOwner,
  ipamDriverOf,
  networkOf,
  networkOwner,
  removedAfter,
  takeDown,
} from "../context.ts";
import { callDriver, driverNetwork } from "../driver-calls.ts";
import { createEndpoint } from "../endpoints/create-endpoint.ts";
import { Endpoint } from "../endpoints/endpoint.ts";
import type { EndpointOptions } from "../endpoints/endpoint-options.ts";
import { remotesAfterLeave } from "../endpoints/remote-endpoints.ts";
import { type Reservation, reserveAddress } from "../endpoints/reserve-address.ts";
import { networkPlan } from "../plans.ts";
import type { NetworkRecord } from "../records/records.ts";
import { applyFirewallChange } from "../recovery/other-firewalls.ts";
import type { EngineFolders } from "./engine-files.ts";
import { exposeNetwork, exposurePlans, keepHostResolver, unexposeNetwork } from "./expose.ts";

/** The state of a network on the host. */
export interface NetworkStatus {
  /** The name of the network's interface on the host, such as its bridge. */
  readonly interfaceName: string | undefined;
  /** The host link that the network is built on, as it was last read. Undefined if there is none. */
  readonly parent: ParentAnswer | undefined;
  /** How many addresses are used and free, for pools of the built-in IPAM driver. */
  readonly pools: readonly (PoolStatus & { readonly pool: Prefix })[];
}

/**
 * A handle for a network. It reads the current record at each call. All methods throw NETWORK_NOT_FOUND once the
 * network is deleted.
 */
export class Network {
  readonly id: Id;
  readonly name: string;
  readonly driver: string;
  readonly #context: CnmContext;

  constructor(context: CnmContext, { id, name, driver }: NetworkRecord) {
    this.#context = context;
    this.id = id;
    this.name = name;
    this.driver = driver;
  }

  /** Returns the network's record: the user's options and what was allocated. */
  info(): NetworkRecord {
    return networkOf(this.#context, this.id);
  }

  /** Returns the network's interface, parent link and address usage. */
  status(): NetworkStatus {
    const record = this.info();
    const driver = driverOf(this.#context, record.driver);
    const wanted = networkPlan(this.#context, record);
    const link = wanted.find(({ object }) => object.kind === "link" && object.netns === hostNetns)?.object;
    return {
      interfaceName: link?.kind === "link" ? link.name : undefined,
      parent: record.configOnly ? undefined : driver.underlay?.parentUse?.(driverNetwork(record))?.parent,
      pools: record.pools.flatMap(({ pool, poolId }) => {
        const usage = this.#context.poolUsage(record.ipamDriver, poolId);
        return usage === undefined ? [] : [{ pool, ...usage }];
      }),
    };
  }

  /** Returns the host link that connects the network to a physical network, or undefined if there is none. */
  underlay(): Underlay | undefined {
    const record = this.info();
    if (record.configOnly) return undefined;
    return driverOf(this.#context, record.driver).underlay?.of(driverNetwork(record));
  }

  /** Returns how weft publishes ports on the network, or undefined if it publishes none there. */
  publishing(): Publishing | undefined {
    const record = this.info();
    return driverOf(this.#context, record.driver).ports?.publishing(driverNetwork(record));
  }

  /** Whether the network can publish ports of its sandboxes. A plugin is told about them, and may do it itself. */
  get publishesPorts(): boolean {
    if (driverOf(this.#context, this.driver).capabilities.imperative) return true;
    const publishing = this.publishing();
    return publishing !== undefined && Object.values(publishing.mode).some((mode) => mode !== "none");
  }

  /** Whether a sandbox is connected to the network. */
  get joined(): boolean {
    return this.endpoints().some(({ id }) => {
      const join = this.#context.tables.endpoints.get(id)?.join;
      return join !== undefined && join.leaving !== true;
    });
  }

  /**
   * Creates an endpoint and allocates its addresses. It gets an interface when it joins a sandbox. Throws INVALID_NAME,
   * INVALID_OPTION, ENDPOINT_EXISTS, ADDRESS_IN_USE, NO_AVAILABLE_ADDRESSES, and other errors of IPAM and the driver.
   */
  async createEndpoint(name: string, options: EndpointOptions = {}): Promise<Endpoint> {
    const { operations } = this.#context;
    const record = await operations.run(
      () => createEndpoint(this.#context, this.id, name, options),
      "endpoint create",
    );
    return new Endpoint(this.#context, record);
  }

  /**
   * Reserves an address for an endpoint that will name it: `named`, or any address of the family. Throws ADDRESS_IN_USE,
   * NO_AVAILABLE_ADDRESSES, and other errors of IPAM.
   */
  reserveAddress(family: Family, named?: IpAddress): Promise<Reservation> {
    return this.#context.operations.run(() => reserveAddress(this.#context, this.id, family, named));
  }

  /** Returns the endpoint with this name, id or unique id prefix. Throws ENDPOINT_NOT_FOUND, AMBIGUOUS_ID. */
  endpoint(nameOrId: string): Endpoint {
    return new Endpoint(this.#context, this.#context.tables.findEndpoint(this.info(), nameOrId));
  }

  /** Returns the network's endpoints. */
  endpoints(): readonly Endpoint[] {
    const { tables } = this.#context;
    return [...tables.endpointsOf(this.id).values()].flatMap((id) => {
      const record = tables.endpoints.get(id);
      return record === undefined ? [] : [new Endpoint(this.#context, record)];
    });
  }

  /**
   * Gives the host's own programs the network's VIPs, and answers NAME.NETWORK.weft.internal for them at 127.0.0.77, port 153. It
   * lasts until {@link unexpose} or the network's end. Throws NETWORK_UNREACHABLE, INVALID_NAME, PORT_IN_USE, and for an overlay
   * the errors of its first endpoint on this host; then nothing has changed.
   */
  expose(): Promise<void> {
    return this.#context.operations.run(() => exposeNetwork(this.#context, this.id));
  }

  /** Takes the port for the names of exposed networks, if another program had it at the start. Throws PORT_IN_USE. */
  keepExposed(): Promise<void> {
    return this.#context.operations.run(() => keepHostResolver(this.#context));
  }

  /** Undoes {@link expose}. It is no error if the network is not exposed. */
  unexpose(): Promise<void> {
    return this.#context.operations.run(() => unexposeNetwork(this.#context, this.id));
  }

  /**
   * Deletes the network. Its interfaces disappear and its subnets become free in the background;
   * `Controller.idle()` waits for that. Throws NETWORK_HAS_ENDPOINTS, NETWORK_PREDEFINED.
   */
  async delete(): Promise<void> {
    await this.#context.operations.run(() => deleteNetwork(this.#context, this), "network delete");
  }
}

/** Plans all networks again, with their files for container engines in other folders. Throws FILE_EXISTS; then nothing has changed. */
export async function moveEngineFiles(context: CnmContext, folders: EngineFolders): Promise<void> {
  const former = context.engineFolders;
  context.engineFolders = folders;
  try {
    const networks = [...context.tables.networks.all()].filter(
      ({ state, configOnly }) => state === "ready" && !configOnly,
    );
    await context.reconciler.change(
      new Map(networks.map((one) => [networkOwner(one.id), networkPlan(context, one)])),
    );
  } catch (error) {
    context.engineFolders = former;
    throw error;
  }
}

/**
 * Deletes a network. When this resolves, users no longer see the network; its kernel objects are removed in the
 * background, and then its subnets are free. Once the deletion is recorded it always completes, if necessary at the
 * next start. Throws NETWORK_NOT_FOUND, NETWORK_HAS_ENDPOINTS, and NETWORK_PREDEFINED for a predefined network unless
 * `allowPredefined` is set.
 */
export function deleteNetwork(
  context: CnmContext,
  network: Pick<NetworkRecord, "id">,
  allowPredefined = false,
): Promise<void> {
  return context.locks.run(networkOwner(network.id), async () => {
    const record = networkOf(context, network.id);
    if (record.predefined === true && !allowPredefined) {
      throw new WeftError(
        "NETWORK_PREDEFINED",
        `${record.name} is a pre-defined network and cannot be removed`,
      );
    }
    if (record.configOnly) return eraseConfigNetwork(context, record);
    refuseWhileUsed(context, record);
    const deleting: NetworkRecord = {
      ...record,
      state: "deleting",
      exposed: undefined,
      meshAddresses: undefined,
    };
    await context.store.transact((transaction) => context.tables.networks.put(transaction, deleting));
    context.tables.networks.set(deleting);
    context.tables.freeNetworkName(record.name);
    const exposure = record.exposed
      ? [...exposurePlans(context, record.id), ...remotesAfterLeave(context, [record.id])]
      : [];
    const takenDown = takeDown(context, new Map([[networkOwner(record.id), []], ...exposure]));
    const followed = takenDown.then(() => applyFirewallChange(context));
    finishNetworkLater(context, record.id, removedAfter(followed, takenDown));
    await followed;
    if (record.meshAddresses !== undefined)
      driverOf(context, record.driver).cluster?.leaveMesh(driverNetwork(record));
  });
}

function refuseWhileUsed(context: CnmContext, network: NetworkRecord): void {
  if (network.meshAddresses !== undefined && (network.exposed !== true || isMeshed(context, network.id)))
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `network ${network.name} is in use by the ports of a service`,
    );
  const endpoints = [...context.tables.endpointsOf(network.id)];
  if (endpoints.length === 0) return;
  const list = endpoints
    .map(([name, id]) => `name:${JSON.stringify(name)} id:"${id.slice(0, 12)}"`)
    .join(", ");
  throw new WeftError("NETWORK_HAS_ENDPOINTS", `network ${network.name} has active endpoints (${list})`);
}

/** Deletes a configuration network. The caller holds its lock. Throws NETWORK_CONFIG if a network uses it. */
async function eraseConfigNetwork({ store, tables }: CnmContext, network: NetworkRecord): Promise<void> {
  const { id, name } = network;
  const users = [...tables.networks.all()].filter(
    ({ configFrom, state }) => configFrom === name && state !== "deleting",
  );
  if (users.length > 0)
    throw new WeftError("NETWORK_CONFIG", `configuration network ${JSON.stringify(name)} is in use`, {
      details: { networks: users.map((user) => user.name) },
    });
  await store.transact((transaction) => tables.networks.delete(transaction, id));
  tables.networks.remove(id);
  tables.freeNetworkName(name);
}

/**
 * Completes the deletion of a network in the background, once `removed` resolves. `removed` resolves when the network's
 * objects are gone from the kernel.
 */
export function finishNetworkLater(context: CnmContext, id: Id, removed: Promise<void>): void {
  context.background.start(networkOwner(id), async () => {
    await removed;
    const network = context.tables.networks.get(id);
    if (network !== undefined) await finishDeletion(context, network);
  });
}

/**
 * Deletes a network's record and releases its subnets. The network's objects must be gone from the kernel. Throws
 * NETWORK_HAS_ENDPOINTS if the deletion of an endpoint failed. Without `isRecorded`, it needs no room on the disk.
 */
export async function finishDeletion(
  context: CnmContext,
  network: NetworkRecord,
  isRecorded = true,
): Promise<void> {
  // Endpoints that are being deleted still use the network's subnets.
  for (const endpoint of context.tables.endpoints.all()) {
    if (endpoint.network === network.id) await context.background.settled(endpointOwner(endpoint.id));
  }
  const remaining = [...context.tables.endpoints.all()].filter((endpoint) => endpoint.network === network.id);
  if (remaining.length > 0) {
    const names = remaining.map(({ name }) => name).join(", ");
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `endpoints of network ${network.name} could not be deleted: ${names}`,
    );
  }
  const driver = driverOf(context, network.driver);
  await callDriver(driver, "deleteNetwork", () => driver.deleteNetwork(driverNetwork(network)));
  if (isRecorded)
    await context.store.transact((transaction) => {
      context.tables.networks.delete(transaction, network.id);
      for (const lease of networkLeases(network.ipamDriver, network.id, network.pools))
        eraseLease(transaction, lease);
    });
  context.tables.networks.remove(network.id);
  await releaseNetwork(ipamDriverOf(context, network.ipamDriver), network.pools);
}
