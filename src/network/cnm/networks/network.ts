import type { Family, Id, IpAddress, Prefix } from "../../../core/index.ts";
import { hostNetns } from "../../../linux/kernel/index.ts";
import type { ParentState, Publishing, Underlay } from "../../drivers/index.ts";
import type { PoolStatus } from "../../ipam/index.ts";
import type { CnmContext } from "../context/context.ts";
import { createEndpoint } from "../endpoints/create-endpoint.ts";
import { Endpoint } from "../endpoints/endpoint.ts";
import type { EndpointOptions } from "../endpoints/endpoint-options.ts";
import { type Reservation, reserveAddress } from "../endpoints/reserve-address.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import type { EngineDirs } from "../plans/engine-files.ts";
import { networkPlan } from "../plans/network-plan.ts";
import { plansFor } from "../plans/planner.ts";
import { driverOf } from "../plans/view.ts";
import { isConnected, isVisible } from "../records/endpoint-state.ts";
import { networkOf } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";
import { deleteNetwork } from "./delete-network.ts";
import { ensureHostResolver, exposeNetwork, unexposeNetwork } from "./expose.ts";

/** The state of a network on the host. @experimental */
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

  /** Returns the stored record: user options and allocated resources. @experimental */
  info(): NetworkRecord {
    return networkOf(this.#context, this.id);
  }

  /** Returns the network's interface, parent link and address usage. @experimental */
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
    return this.#context.tables.endpointsOn(this.id).some(isConnected);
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
    const records = this.#context.tables.endpointsOn(this.id).filter(isVisible);
    return records.map((record) => new Endpoint(this.#context, record));
  }

  /**
   * Makes the network's VIPs reachable from host processes and serves DNS for NAME.NETWORK.weft.internal on
   * 127.0.0.77:153, until {@link unexpose} is called or the network is deleted. Rolls back on failure. Throws
   * NETWORK_UNREACHABLE, INVALID_NAME, PORT_IN_USE or, for an overlay, any error from joining this host to
   * it.
   * @experimental
   */
  expose(): Promise<void> {
    return this.#context.operations.run(() => exposeNetwork(this.#context, this.id));
  }

  /** Rebinds the host resolver's port if another process had it at startup. Throws PORT_IN_USE. @internal */
  ensureExposed(): Promise<void> {
    return this.#context.operations.run(() => ensureHostResolver(this.#context));
  }

  /** Undoes {@link expose}. A no-op if the network is not exposed. @experimental */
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
    await context.replan({ local: plansFor("network", context.tables.networks.all()) });
  } catch (error) {
    context.engineDirs = previous;
    throw error;
  }
}
