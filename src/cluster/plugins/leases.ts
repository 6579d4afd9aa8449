import {
  addressPart,
  compact,
  type Id,
  type IpAddress,
  interfaceAddress,
  lengthOf,
  newId,
  parseInterfaceAddress,
  randomMac,
  WeftError,
} from "../../core/index.ts";
import type { Table } from "../../core/store/index.ts";
import {
  type AddressRequest,
  gatewayOption,
  type IpamDriver,
  macAddressOption,
  type PoolLease,
  type PoolRequest,
  requestAddress,
} from "../../network/ipam/index.ts";
import type { ManagerDeps } from "../feature.ts";
import type { NodeLog } from "../node-log.ts";
import {
  type AddressRecord,
  addressLeaseTable,
  leasesOf,
  type PoolRecord,
  poolLeaseTable,
} from "../records/plugin-records.ts";
import { ignoreRejection, isUnreachable } from "./plugin-deps.ts";
import type { RetryLimit } from "./retry-limit.ts";

/**
 * The option that carries an idempotency key. Docker's plugin protocol cannot query the outcome of a request
 * whose response was lost, so weft resends it with the same key, and a plugin that supports the option
 * returns the same result.
 */
const requestOption = "weft.request";

/** IPAM plugin client that records each lease before requesting it. Plugin errors propagate. */
export class Leases {
  readonly #manager: ManagerDeps;
  readonly #plugin: IpamDriver;
  readonly #log: NodeLog;
  readonly #retries: RetryLimit;

  constructor(manager: ManagerDeps, plugin: IpamDriver, log: NodeLog, retries: RetryLimit) {
    this.#retries = retries;
    this.#manager = manager;
    this.#plugin = plugin;
    this.#log = log;
  }

  /** Returns an IPAM driver that records its leases. Its release methods are no-ops; see `release`. */
  driverFor(network: Id): IpamDriver {
    const { name, capabilities, defaultAddressSpaces } = this.#plugin;
    const pools = new Map<string, PoolLease>();
    return {
      ...{ name, capabilities, defaultAddressSpaces },
      requestPool: async (request) => {
        const pool = await this.#leasePool(network, request);
        pools.set(pool.poolId, pool);
        return pool;
      },
      requestAddress: async (poolId, request) => {
        const pool = pools.get(poolId);
        const address = pool && (await this.leaseAddress(network, pool, request, true));
        return { address: pool && address && interfaceAddress(address, lengthOf(pool.pool)), data: {} };
      },
      releasePool: async () => {},
      releaseAddress: async () => {},
    };
  }

  /** Leases an address. Returns undefined if the plugin returns one the cluster already holds. */
  async leaseAddress(
    network: Id,
    { poolId, pool }: PoolLease,
    { address, options }: AddressRequest,
    isReserved?: true,
  ): Promise<IpAddress | undefined> {
    const { store, random } = this.#manager;
    const id = newId(random);
    // Use a random MAC: the address has no endpoint yet and will have several over time.
    const mac = this.#plugin.capabilities.requiresMacAddress ? { [macAddressOption]: randomMac(random) } : {};
    const request = { ...compact({ address }), options: { ...options, ...mac, [requestOption]: id } };
    const record = { plugin: this.#plugin.name, network, poolId, pool, request, ...compact({ isReserved }) };
    await store.transact((transaction) => addressLeaseTable.put(transaction, `${network}/${id}`, record));
    return this.#requestAddress(`${network}/${id}`, record);
  }

  /** Resends requests whose responses were lost, so that any resulting lease can be released. */
  async resendPending(): Promise<void> {
    const again = async (
      table: Pick<Table<unknown>, "delete">,
      key: string,
      send: () => Promise<unknown>,
    ) => {
      const [network, request] = key.split("/");
      const warning = `plugin response was lost. A pool or address may have leaked if the plugin ignores the ${requestOption} option`;
      if (await this.#retries.attempt(key, () => send().catch(ignoreRejection)))
        this.#log.warn({ plugin: this.#plugin.name, network, request }, warning);
      else await this.#manager.store.transact((transaction) => table.delete(transaction, key));
    };
    for (const [key, record] of this.#leases(poolLeaseTable))
      if (record.response === undefined)
        await again(poolLeaseTable, key, () => this.#requestPool(key, record));
    for (const [key, record] of this.#leases(addressLeaseTable))
      if (record.response === undefined)
        await again(addressLeaseTable, key, () => this.#requestAddress(key, record));
  }

  /** Releases the leases marked for release: addresses first, then pools. */
  async release(): Promise<void> {
    const { store } = this.#manager;
    for (const [key, { isReleasing, poolId, response }] of this.#leases(addressLeaseTable)) {
      if (!isReleasing || response === undefined) continue;
      await this.#retries.attempt(key, () => this.#plugin.releaseAddress(poolId, response));
      await store.transact((transaction) => addressLeaseTable.delete(transaction, key));
    }
    for (const [key, { isReleasing, response }] of this.#leases(poolLeaseTable)) {
      if (!isReleasing || response === undefined) continue;
      await this.#retries.attempt(key, async () => {
        const gateway = gatewayOf(response); // like Docker, also release the pool's gateway
        if (gateway !== undefined) await this.#plugin.releaseAddress(response.poolId, gateway);
        await this.#plugin.releasePool(response.poolId);
      });
      await store.transact((transaction) => poolLeaseTable.delete(transaction, key));
    }
  }

  /** Requests all leases again to restore a restarted plugin's state. Rejections are ignored. */
  async replay(): Promise<void> {
    for (const [key, { request, response }] of this.#leases(poolLeaseTable)) {
      if (response === undefined) continue;
      const again = await this.#plugin
        .requestPool({ ...poolRequestOf(request), pool: response.pool })
        .catch(ignoreRejection);
      if (again?.pool === response.pool && again.poolId !== response.poolId)
        await this.#rename(key, again.poolId);
    }
    for (const [, { poolId, request, response }] of this.#leases(addressLeaseTable))
      if (response !== undefined)
        await this.#plugin
          .requestAddress(poolId, { address: response, options: request.options })
          .catch(ignoreRejection);
  }

  /** Updates a pool's ID. A plugin with sequential IDs assigns different ones after a replay. */
  #rename(key: string, poolId: string): Promise<void> {
    return this.#manager.store.transact((transaction) => {
      const lease = poolLeaseTable.get(transaction, key);
      if (lease?.response === undefined) return;
      poolLeaseTable.put(transaction, key, { ...lease, response: { ...lease.response, poolId } });
      for (const [other, address] of addressLeaseTable.entries(transaction, `${lease.network}/`))
        if (address.pool === lease.response.pool)
          addressLeaseTable.put(transaction, other, { ...address, poolId });
    });
  }

  async #leasePool(
    network: Id,
    { addressSpace, family, pool, subPool, options }: PoolRequest,
  ): Promise<PoolLease> {
    const id = newId(this.#manager.random);
    const request = {
      addressSpace,
      family,
      ...compact({ pool, subPool }),
      options: { ...options, [requestOption]: id },
    };
    const record = { plugin: this.#plugin.name, network, request };
    await this.#manager.store.transact((transaction) =>
      poolLeaseTable.put(transaction, `${network}/${id}`, record),
    );
    return this.#requestPool(`${network}/${id}`, record);
  }

  async #requestPool(key: string, record: PoolRecord): Promise<PoolLease> {
    const response = await this.#call(poolLeaseTable, key, () =>
      this.#plugin.requestPool(poolRequestOf(record.request)),
    );
    const isKnown = await this.#manager.store.transact((transaction) => {
      assertPending(poolLeaseTable.get(transaction, key));
      // If another network already has this pool, drop the record but don't release the pool.
      const isKnown = leasesOf(transaction, poolLeaseTable, record.plugin).some(
        ([, other]) => other.response?.poolId === response.poolId,
      );
      if (isKnown) poolLeaseTable.delete(transaction, key);
      else poolLeaseTable.put(transaction, key, { ...record, response });
      return isKnown;
    });
    if (!isKnown) return response;
    throw new WeftError(
      "POOL_OVERLAP",
      `plugin ${record.plugin} already allocated pool ${response.pool} to another network. Choose a different one with --subnet`,
    );
  }

  async #requestAddress(key: string, record: AddressRecord): Promise<IpAddress | undefined> {
    const { address, options } = record.request;
    const given = await this.#call(addressLeaseTable, key, () =>
      requestAddress(this.#plugin, record, { ...compact({ address }), options }),
    );
    const response = given && addressPart(given);
    return this.#manager.store.transact((transaction) => {
      assertPending(addressLeaseTable.get(transaction, key));
      // A plugin that lost its state can return a duplicate. Don't release it: the address is in use.
      const isKnown = addressLeaseTable
        .list(transaction, `${record.network}/`)
        .some((other) => other.response === response);
      if (isKnown) addressLeaseTable.delete(transaction, key);
      else addressLeaseTable.put(transaction, key, { ...record, response });
      return isKnown ? undefined : response;
    });
  }

  /** Calls the plugin, and deletes the lease record if the request is rejected. */
  async #call<T>(table: Pick<Table<unknown>, "delete">, key: string, call: () => Promise<T>): Promise<T> {
    try {
      return await call();
    } catch (error) {
      if (!isUnreachable(error))
        await this.#manager.store.transact((transaction) => table.delete(transaction, key));
      throw error;
    }
  }

  /** Yields the plugin's leases, rereading each in case another leader has changed it. */
  *#leases<Lease extends { readonly plugin: string }>(
    table: Table<Lease>,
  ): Iterable<readonly [string, Lease]> {
    const { store } = this.#manager;
    for (const [key] of leasesOf(store, table, this.#plugin.name)) {
      const lease = table.get(store, key);
      if (lease !== undefined) yield [key, lease];
    }
  }
}

function poolRequestOf({ pool, subPool, ...request }: PoolRecord["request"]): PoolRequest {
  return { ...request, ...compact({ pool, subPool }), exclude: [] };
}

function gatewayOf({ data }: PoolLease): IpAddress | undefined {
  try {
    return addressPart(parseInterfaceAddress(data[gatewayOption] ?? ""));
  } catch {
    return undefined; // no gateway, or an invalid one that failed network creation
  }
}

/** Throws if another leader already handled this lease request, which can happen during failover. */
function assertPending(record: PoolRecord | AddressRecord | undefined): void {
  if (record === undefined || record.response !== undefined)
    throw new WeftError("NOT_A_MANAGER", "the leader changed during the request. Try again");
}
