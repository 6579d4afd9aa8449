import { z } from "zod";
import {
  type Id,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  KeyedLock,
  lengthOf,
  type Prefix,
  parseAddress,
  parsePrefix,
  WeftError,
} from "../../core/index.ts";
import type { AddressLease, AddressRequest, IpamDriver, PoolId } from "../../ipam/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../../store/index.ts";
import type { Addresses, AddressesRequest } from "../protocol.ts";

/** This node's addresses in one subnet of a cluster's network, as the node's store keeps them. */
export const HeldAddresses = recordOf({
  /** The host's own address, which is the gateway of its sandboxes. */
  host: AddressText.optional(),
  /** All addresses that the manager gave to this node: the host's, those in use, and the spare ones. */
  all: arrayOf(AddressText),
  /** The revision of the manager's last answer. Absent if there was none. */
  revision: z.number().optional(),
});
export type HeldAddresses = z.infer<typeof HeldAddresses>;

/** What a {@link NodeIpam} needs of others. */
export interface NodeIpamParts {
  /** Asks a manager for addresses. Throws MANAGER_UNREACHABLE and the manager's errors. */
  readonly ask: (network: Id, request: AddressesRequest) => Promise<Addresses>;
  /** Whether the managers keep an address for an owner whose endpoint may be on any node. */
  readonly isFixed?: (network: Id, address: IpAddress) => boolean;
  /** Whether the host has exposed a network to its own programs. */
  readonly isExposed?: (network: Id) => boolean;
  /** Resolves when the addresses in the node's store may be used. */
  readonly untilUsable?: () => Promise<void> | undefined;
  /** Writes the record of a pool to the node's store. Undefined deletes it. */
  readonly save: (pool: PoolId, record: HeldAddresses | undefined) => Promise<void>;
  /** Reports that the spare addresses could not be filled up, which the next request tries again. */
  readonly onError: (error: unknown) => void;
}

/** The name of the IPAM driver of the cluster's networks. */
export const clusterIpam = "cluster";
/** A node asks for more addresses when fewer than this number are spare. */
const fewSpare = 2;
/** How many addresses are spare after a node has asked for more. */
const enoughSpare = 4;
/** A node gives spare addresses back when it has more than this number. */
const manySpare = 16;

/**
 * The IPAM driver of the cluster's networks on one node. The manager gives the node a few addresses ahead, so that a sandbox
 * starts without asking anyone, also while no manager can be reached.
 */
export class NodeIpam implements IpamDriver {
  readonly name = clusterIpam;
  readonly capabilities = { requiresMacAddress: false, requiresRequestReplay: false };
  readonly defaultAddressSpaces = { local: "cluster", global: "cluster" };
  readonly #parts: NodeIpamParts;
  readonly #pools = new Map<PoolId, HeldAddresses>();
  readonly #used = new Map<PoolId, Set<IpAddress>>();
  /** Requests to the manager about one pool run one after the other. Otherwise one could give back what another got. */
  readonly #requests = new KeyedLock();
  readonly #writes = new KeyedLock();

  /** `records` are those of the last run. */
  constructor(parts: NodeIpamParts, records: Iterable<readonly [PoolId, HeldAddresses]>) {
    this.#parts = parts;
    this.#pools = new Map(records);
  }

  /** Marks the address of an existing endpoint as used. To be called for each one after a restart. */
  restore(pool: PoolId, address: IpAddress): void {
    this.#usedIn(pool).add(address);
  }

  /** Returns the host's own address in a subnet. Takes one the first time. */
  async hostAddress(pool: PoolId): Promise<InterfaceAddress> {
    const known = this.#recordOf(pool).host;
    if (known !== undefined) return withLength(pool, known);
    const taken = await this.#takeSpare(pool);
    try {
      // Another call may have been faster.
      const { host = taken } = await this.#change(pool, (record) => ({
        ...record,
        host: record.host ?? taken,
      }));
      return withLength(pool, host);
    } finally {
      this.#usedIn(pool).delete(taken);
    }
  }

  /** The cluster's networks come with their pools. */
  async requestPool(): Promise<never> {
    throw new WeftError(
      "INVALID_OPTION",
      `only networks of the whole cluster can have the IPAM driver ${clusterIpam}: omit it`,
    );
  }

  /** The manager frees the addresses with the network. */
  releasePool(pool: PoolId): Promise<void> {
    // A request that still runs would record the pool again.
    return this.#requests.run(pool, () =>
      this.#writes.run(pool, async () => {
        this.#pools.delete(pool);
        this.#used.delete(pool);
        await this.#parts.save(pool, undefined);
      }),
    );
  }

  async requestAddress(pool: PoolId, { address }: AddressRequest): Promise<AddressLease> {
    const taken = address === undefined ? await this.#takeSpare(pool) : await this.#takeChosen(pool, address);
    if (this.#spare(pool).length < fewSpare) this.#ask(pool, [], enoughSpare).catch(this.#parts.onError);
    return { address: withLength(pool, taken), data: {} };
  }

  async releaseAddress(pool: PoolId, address: IpAddress): Promise<void> {
    this.#usedIn(pool).delete(address);
    if (this.#isFixed(pool, address)) await this.#giveBack(pool, [address]);
    else if (this.#spare(pool).length > manySpare)
      await this.#giveBack(pool, this.#spare(pool).slice(enoughSpare));
  }

  /**
   * Gives back all addresses of a network that no endpoint needs, because other nodes lack some or the network shall go. `held` are
   * pools in which the manager knows of addresses of this node.
   */
  async recall(
    network: Id,
    {
      keepsHost = false,
      held = [],
    }: { readonly keepsHost?: boolean; readonly held?: readonly PoolId[] } = {},
  ): Promise<void> {
    for (const pool of new Set([...this.#pools.keys(), ...held])) {
      if (partsOf(pool).network !== network) continue;
      const isIdle = !keepsHost && this.#usedIn(pool).size === 0;
      await this.#giveBack(pool, isIdle ? this.addressesIn(pool) : this.#unused(pool)); // without endpoints, the host needs no address either
    }
  }

  /** Returns the addresses that this node uses or keeps as spare ones, also if the manager has given one to another holder. */
  addressesIn(pool: PoolId): readonly IpAddress[] {
    const { all, host } = this.#recordOf(pool);
    return [...new Set([...all, ...this.#usedIn(pool), ...(host === undefined ? [] : [host])])];
  }

  /** Tells the manager all addresses of this node. Returns the addresses that this node uses although another holder has them. */
  async claim(pool: PoolId): Promise<readonly IpAddress[]> {
    await this.#ask(pool, [], 0, true);
    const { all } = this.#recordOf(pool);
    return this.addressesIn(pool).filter((address) => !all.includes(address));
  }

  async #giveBack(pool: PoolId, unneeded: readonly IpAddress[]): Promise<void> {
    // The node forgets the addresses first. If the manager does not hear of it now, it learns it from the next request.
    for (const one of unneeded) this.#usedIn(pool).add(one); // so that nobody takes them meanwhile
    try {
      await this.#change(pool, ({ host, all, ...record }) => ({
        ...record,
        host: host !== undefined && unneeded.includes(host) ? undefined : host,
        all: all.filter((one) => !unneeded.includes(one)),
      }));
    } finally {
      for (const one of unneeded) this.#usedIn(pool).delete(one);
    }
    this.#ask(pool, [], 0).catch(this.#parts.onError);
  }

  async #takeSpare(pool: PoolId): Promise<IpAddress> {
    await this.#parts.untilUsable?.();
    // A request that is under way may bring the last free address. A second one would make the manager call it back.
    if (this.#spare(pool).length === 0) await this.#requests.run(pool, async () => {});
    try {
      if (this.#spare(pool).length === 0) await this.#ask(pool, [], enoughSpare, true);
    } catch (error) {
      if (this.#spare(pool).length === 0) throw error; // an earlier request may have brought some
    }
    const [spare] = this.#spare(pool);
    if (spare === undefined) throw noAddress(pool);
    this.#usedIn(pool).add(spare);
    return spare;
  }

  async #takeChosen(pool: PoolId, address: IpAddress): Promise<IpAddress> {
    await this.#parts.untilUsable?.();
    const isTaken = () => this.#usedIn(pool).has(address) || this.#recordOf(pool).host === address;
    // A fixed address may have moved to another node since this one had it.
    const isOwn = this.#recordOf(pool).all.includes(address) && !this.#isFixed(pool, address);
    if (!isTaken() && !isOwn) await this.#ask(pool, [address], 0, true);
    if (isTaken())
      throw new WeftError("ADDRESS_IN_USE", "Address already in use", { details: { address, poolId: pool } });
    this.#usedIn(pool).add(address);
    return address;
  }

  /**
   * Asks the manager for chosen addresses, or for so many that `spare` are spare afterwards. `isNeeded` says that an endpoint
   * waits for them.
   */
  #ask(pool: PoolId, chosen: readonly IpAddress[], spare: number, isNeeded = false): Promise<void> {
    return this.#requests.run(pool, async () => {
      const { network, subnet } = partsOf(pool);
      const Count = Math.max(0, spare - this.#spare(pool).length);
      const { revision = 0 } = this.#recordOf(pool);
      const request = {
        Subnet: subnet,
        Kept: [...this.addressesIn(pool)],
        Chosen: [...chosen],
        Count,
        Recall: isNeeded,
        Revision: revision,
        ...(this.#parts.isExposed?.(network) && { Exposed: true as const }),
      };
      const { Addresses: given, Revision } = await this.#parts.ask(network, request);
      await this.#change(pool, (record) => ({
        ...record,
        all: given.map(parseAddress),
        revision: Revision,
      }));
    });
  }

  #spare(pool: PoolId): readonly IpAddress[] {
    return this.#unused(pool).filter((address) => !this.#isFixed(pool, address));
  }

  #unused(pool: PoolId): readonly IpAddress[] {
    const { all, host } = this.#recordOf(pool);
    return all.filter((address) => address !== host && !this.#usedIn(pool).has(address));
  }

  #isFixed(pool: PoolId, address: IpAddress): boolean {
    return this.#parts.isFixed?.(partsOf(pool).network, address) ?? false;
  }

  #usedIn(pool: PoolId): Set<IpAddress> {
    const used = this.#used.get(pool) ?? new Set();
    this.#used.set(pool, used);
    return used;
  }

  #recordOf(pool: PoolId): HeldAddresses {
    return this.#pools.get(pool) ?? { all: [] };
  }

  /**
   * Changes the record of a pool. Nobody may use an address before the node's store has it: the node would forget it in a
   * crash.
   */
  #change(pool: PoolId, change: (record: HeldAddresses) => HeldAddresses): Promise<HeldAddresses> {
    return this.#writes.run(pool, async () => {
      const record = change(this.#recordOf(pool));
      await this.#parts.save(pool, record);
      this.#pools.set(pool, record);
      return record;
    });
  }
}

/** Returns the id of a subnet of a cluster's network as a pool. */
export function poolIdOf(network: string, subnet: Prefix): PoolId {
  return `${network}/${subnet}`;
}

function partsOf(pool: PoolId): { readonly network: Id; readonly subnet: Prefix } {
  const at = pool.indexOf("/");
  return { network: IdText.parse(pool.slice(0, at)), subnet: parsePrefix(pool.slice(at + 1)) };
}

function withLength(pool: PoolId, address: IpAddress): InterfaceAddress {
  return interfaceAddress(address, lengthOf(partsOf(pool).subnet));
}

function noAddress(pool: PoolId): WeftError {
  return new WeftError("NO_AVAILABLE_ADDRESSES", `subnet ${partsOf(pool).subnet} has no free address`);
}
