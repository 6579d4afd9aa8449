import { type Family, type Id, type IpAddress, type Prefix, WeftError } from "../../../core/index.ts";
import { hostNetns } from "../../../linux/kernel/index.ts";
import type { ParentState, Publishing, Underlay } from "../../drivers/index.ts";
import { deleteLease, networkLeases, type PoolStatus, releaseNetwork } from "../../ipam/index.ts";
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
import type { EngineDirs } from "./engine-files.ts";
import { ensureHostResolver, exposeNetwork, exposurePlans, unexposeNetwork } from "./expose.ts";

/** The state of a network on the host. */
export interface NetworkStatus {
  /** The name of the network's interface on the host, such as its bridge. */
  readonly interfaceName: string | undefined;
  /** The last known state of the network's parent interface, if it has one. */
  readonly parent: ParentState | undefined;
  /** Used and free address counts, for pools managed by the built-in IPAM driver. */
  readonly pools: readonly (PoolStatus & { readonly pool: Prefix })[];
}

/** A handle to a network. Methods read current state and throw NETWORK_NOT_FOUND after deletion. */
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

  /** Returns the stored record: user options and allocated resources. */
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

  /** Returns the host link that connects this network to a physical network, if any. @internal */
  underlay(): Underlay | undefined {
    const record = this.info();
    if (record.configOnly) return undefined;
    return driverOf(this.#context, record.driver).underlay?.of(driverNetwork(record));
  }

  /**
   * Returns the network's port publishing settings, or undefined if weft can't publish ports on it.
   * @internal
   */
  publishing(): Publishing | undefined {
    const record = this.info();
    return driverOf(this.#context, record.driver).ports?.publishing(driverNetwork(record));
  }

  /**
   * Whether ports can be published on this network. Always true for plugin networks, because the plugin may
   * publish ports itself.
   * @internal
   */
  get publishesPorts(): boolean {
    if (driverOf(this.#context, this.driver).capabilities.imperative) return true;
    const publishing = this.publishing();
    return publishing !== undefined && Object.values(publishing.mode).some((mode) => mode !== "none");
  }

  /** Whether any sandbox is connected to the network. @internal */
  get joined(): boolean {
    return this.endpoints().some(({ id }) => {
      const join = this.#context.tables.endpoints.get(id)?.join;
      return join !== undefined && join.leaving !== true;
    });
  }

  /**
   * Creates an endpoint and allocates its addresses. It gets an interface when it joins a sandbox. Throws
   * INVALID_NAME, INVALID_OPTION, ENDPOINT_EXISTS, ADDRESS_IN_USE, NO_AVAILABLE_ADDRESSES, or another IPAM or
   * driver error.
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
   * Reserves the `requested` address, or any address in the family, for an endpoint to claim later. Throws
   * ADDRESS_IN_USE, NO_AVAILABLE_ADDRESSES, or another IPAM error.
   * @internal
   */
  reserveAddress(family: Family, requested?: IpAddress): Promise<Reservation> {
    return this.#context.operations.run(() => reserveAddress(this.#context, this.id, family, requested));
  }

  /** Finds an endpoint by name, ID or unique ID prefix. Throws ENDPOINT_NOT_FOUND or AMBIGUOUS_ID. */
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
   * Makes the network's VIPs reachable from host processes and serves DNS for NAME.NETWORK.weft.internal on
   * 127.0.0.77:153, until {@link unexpose} is called or the network is deleted. Rolls back on failure. Throws
   * NETWORK_UNREACHABLE, INVALID_NAME, PORT_IN_USE or, for an overlay, any error from joining this host to
   * it.
   */
  expose(): Promise<void> {
    return this.#context.operations.run(() => exposeNetwork(this.#context, this.id));
  }

  /** Rebinds the host resolver's port if another process had it at startup. Throws PORT_IN_USE. @internal */
  ensureExposed(): Promise<void> {
    return this.#context.operations.run(() => ensureHostResolver(this.#context));
  }

  /** Undoes {@link expose}. A no-op if the network is not exposed. */
  unexpose(): Promise<void> {
    return this.#context.operations.run(() => unexposeNetwork(this.#context, this.id));
  }

  /**
   * Deletes the network. Its interfaces and subnets are released in the background; use `Controller.idle()`
   * to wait for that. Throws NETWORK_HAS_ENDPOINTS or NETWORK_PREDEFINED.
   */
  async delete(): Promise<void> {
    await this.#context.operations.run(() => deleteNetwork(this.#context, this), "network delete");
  }
}

/** Moves every network's engine config files to new directories. Rolls back on FILE_EXISTS. */
export async function moveEngineFiles(context: CnmContext, dirs: EngineDirs): Promise<void> {
  const previous = context.engineDirs;
  context.engineDirs = dirs;
  try {
    const networks = [...context.tables.networks.all()].filter(
      ({ state, configOnly }) => state === "ready" && !configOnly,
    );
    await context.reconciler.change(
      new Map(networks.map((one) => [networkOwner(one.id), networkPlan(context, one)])),
    );
  } catch (error) {
    context.engineDirs = previous;
    throw error;
  }
}

/**
 * Deletes a network. Resolves once the network is no longer visible; its kernel objects and then its subnets
 * are released in the background. A committed deletion always completes, at the next startup if necessary.
 * Throws NETWORK_NOT_FOUND, NETWORK_HAS_ENDPOINTS, or NETWORK_PREDEFINED unless `allowPredefined` is set.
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
    assertUnused(context, record);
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
    const synced = takenDown.then(() => applyFirewallChange(context));
    finishNetworkLater(context, record.id, removedAfter(synced, takenDown));
    await synced;
    if (record.meshAddresses !== undefined)
      driverOf(context, record.driver).cluster?.leaveMesh(driverNetwork(record));
  });
}

function assertUnused(context: CnmContext, network: NetworkRecord): void {
  if (network.meshAddresses !== undefined && (network.exposed !== true || isMeshed(context, network.id)))
    throw new WeftError(
      "NETWORK_HAS_ENDPOINTS",
      `network ${network.name} is in use by a service's published ports`,
    );
  const endpoints = [...context.tables.endpointsOf(network.id)];
  if (endpoints.length === 0) return;
  const list = endpoints
    .map(([name, id]) => `name:${JSON.stringify(name)} id:"${id.slice(0, 12)}"`)
    .join(", ");
  throw new WeftError("NETWORK_HAS_ENDPOINTS", `network ${network.name} has active endpoints (${list})`);
}

/** Deletes a config-only network. The caller must hold its lock. Throws NETWORK_CONFIG if in use. */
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

/** Finishes deleting a network in the background, after its kernel objects have been `removed`. */
export function finishNetworkLater(context: CnmContext, id: Id, removed: Promise<void>): void {
  context.background.start(networkOwner(id), async () => {
    await removed;
    const network = context.tables.networks.get(id);
    if (network !== undefined) await finishDeletion(context, network);
  });
}

/**
 * Deletes a network's record and releases its subnets. Its kernel objects must already be gone. Throws
 * NETWORK_HAS_ENDPOINTS if an endpoint could not be deleted. If `isRecorded` is false, nothing is written, so
 * this works on a full disk.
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
        deleteLease(transaction, lease);
    });
  context.tables.networks.remove(network.id);
  await releaseNetwork(ipamDriverOf(context, network.ipamDriver), network.pools);
}
