import { addressPart, contains, WeftError } from "../../core/index.ts";
import {
  type AllocatedPool,
  allocateNetwork,
  type IpamDriver,
  type PoolConfig,
  parseNetworkConfig,
} from "../../network/ipam/index.ts";
import { putDraft } from "../ipam/orders.ts";
import { assertSubnetsFree } from "../ipam/subnets.ts";
import { isAssignable } from "../records/address-errors.ts";
import {
  type AddressOrder,
  addressLeaseTable,
  asFailure,
  draftTable,
  type NetworkDraft,
  orderTable,
  poolLeaseTable,
} from "../records/plugin-records.ts";
import { type ClusterSubnet, networkIn } from "../records/records.ts";
import { Leases } from "./leases.ts";
import { isUnreachable, type PluginDeps } from "./plugin-deps.ts";
import { RetryLimit } from "./retry-limit.ts";
import { UnneededLeases } from "./unneeded-leases.ts";

/** Minimum interval between lease replays, which are expensive: one plugin call per address. */
const replayIntervalMs = 10_000;

/** Leases and releases pools and addresses in an IPAM plugin. Leader only; run() is not reentrant. */
export class IpamSync {
  readonly #deps: PluginDeps;
  readonly #name: string;
  readonly #unneeded: UnneededLeases;
  readonly #retries: RetryLimit;
  /** When leases were last replayed, in monotonic ms. Undefined if a replay is needed. */
  #replayedAt: number | undefined;

  constructor(deps: PluginDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
    this.#retries = new RetryLimit(name, deps.log);
    this.#unneeded = new UnneededLeases(deps.manager, name);
  }

  /** Releases unneeded leases, then serves pending requests. Throws if the plugin is unreachable. */
  async run(): Promise<void> {
    const { manager, drivers, log } = this.#deps;
    const isUnsettled = await this.#unneeded.mark();
    if (!isUnsettled && this.#drafts().length + this.#orders().length === 0) return;
    await manager.store.transact(() => {}); // catch up on the previous leader's commits
    const [drafts, orders] = [this.#drafts(), this.#orders()];
    try {
      const plugin = await drivers.ipam(this.#name);
      const leases = new Leases(manager, plugin, log, this.#retries);
      // Replay first, or a plugin that lost its state could hand an existing pool to a new network.
      if (this.#replayedAt === undefined || (drafts.length > 0 && this.#isReplayOld))
        await this.#replay(plugin, leases);
      await leases.resendPending();
      await this.#unneeded.mark();
      // Release before allocating, or a retried release could free an address that was just reallocated.
      await leases.release();
      for (const draft of drafts)
        await this.#allocate(leases.driverFor(draft.network.id), draft).catch((error) =>
          this.#fail(error, [draft], []),
        );
      for (const order of orders)
        await this.#fulfill(leases, ...order)
          .catch(async (error: unknown) => {
            if (!this.#mayHaveRestarted(plugin, error)) throw error;
            await this.#replay(plugin, leases);
            await this.#fulfill(leases, ...order);
          })
          .catch((error) => this.#fail(error, [], [order]));
    } catch (error) {
      this.#replayedAt = undefined;
      await this.#recordFailure(error, drafts, orders);
      throw error;
    }
  }

  async #replay(plugin: IpamDriver, leases: Leases): Promise<void> {
    if (plugin.capabilities.requiresRequestReplay) await leases.replay();
    this.#replayedAt = this.#deps.manager.clock.monotonic();
  }

  /** A rejected request is the only sign that a plugin restarted between calls. */
  #mayHaveRestarted({ capabilities }: IpamDriver, error: unknown): boolean {
    return capabilities.requiresRequestReplay && !isUnreachable(error) && this.#isReplayOld;
  }

  get #isReplayOld(): boolean {
    return this.#deps.manager.clock.monotonic() - (this.#replayedAt ?? 0) >= replayIntervalMs;
  }

  #drafts(): readonly NetworkDraft[] {
    return draftTable
      .list(this.#deps.manager.store)
      .filter(({ network, wanted, failure }) => network.ipam?.driver === this.#name && wanted && !failure);
  }

  #orders(): readonly Order[] {
    return [...orderTable.entries(this.#deps.manager.store)].filter(
      ([, { plugin, failure }]) => plugin === this.#name && !failure,
    );
  }

  /** Allocates the subnets for a new network. */
  async #allocate(plugin: IpamDriver, { network, wanted }: NetworkDraft): Promise<void> {
    if (wanted === undefined) return;
    const configs = parseNetworkConfig({
      enableIpv4: true,
      enableIpv6: wanted.ipv6,
      subnets: wanted.subnets,
    });
    const pools = await allocateNetwork(plugin, {
      addressSpace: plugin.defaultAddressSpaces.global,
      options: network.ipam?.options ?? {},
      reserved: [],
      pools: configs,
      skipGateway: ([4, 6] as const).filter((family) => !wanted.gateways.includes(family)),
    });
    const subnets = pools.map((pool, at) => subnetOf(network.driver, pool, configs[at]));
    await this.#deps.manager.store.transact((transaction) => {
      const draft = draftTable.get(transaction, network.id);
      const granted = poolLeaseTable
        .list(transaction, `${network.id}/`)
        .filter(({ response, isReleasing }) => response && !isReleasing);
      // The requesting manager may have timed out, or another leader may have released the pools.
      if (draft?.wanted === undefined || draft.failure || granted.length !== pools.length) return;
      assertSubnetsFree(transaction, network, subnets);
      putDraft(transaction, { network: { ...network, subnets }, asksDriver: draft.asksDriver });
    });
  }

  /** Leases every address in `chosen`, plus up to `count` addresses that the plugin picks. */
  async #fulfill(
    leases: Leases,
    key: string,
    { network, subnet, chosen, count }: AddressOrder,
  ): Promise<void> {
    const { store } = this.#deps.manager;
    if (!orderTable.has(store, key)) return; // the requester timed out
    const { ipam: { options = {} } = {}, subnets } = networkIn(store, network);
    const wanted = subnets.find((one) => one.subnet === subnet);
    const pool = poolLeaseTable
      .list(store, `${network}/`)
      .find(({ response }) => response?.pool === subnet)?.response;
    if (pool === undefined || wanted === undefined)
      throw new WeftError("INVALID_POOL", `plugin ${this.#name} has not allocated pool ${subnet}`);
    const known = addressLeaseTable.list(store, `${network}/`);
    for (const address of chosen)
      if (!known.some(({ response }) => response === address))
        await leases.leaseAddress(network, pool, { address, options });
    let given = 0;
    try {
      // A plugin that lost its state may hand out every known address again.
      for (let tries = count + known.length; given < count && tries > 0; tries--) {
        const address = await leases.leaseAddress(network, pool, { options });
        if (address === undefined) continue;
        if (!contains(wanted.range, address) || !isAssignable(wanted, address))
          throw new WeftError(
            "INVALID_DRIVER_RESPONSE",
            `plugin ${this.#name} returned ${address}, which is not an assignable address in ${wanted.range}`,
          );
        given++;
      }
    } catch (error) {
      if (given === 0 || isUnreachable(error)) throw error;
    }
    if (given === 0 && count > 0)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `plugin ${this.#name} only returned addresses that are already in use`,
      );
    // Keep earlier leases from expiring while the requester is still collecting addresses.
    if (count > 0) this.#unneeded.resetIdle(network);
    await store.transact((transaction) => orderTable.delete(transaction, key));
  }

  /** Stores a plugin's error on the failed requests. Rethrows it if the plugin never responded. */
  async #fail(error: unknown, drafts: readonly NetworkDraft[], orders: readonly Order[]): Promise<void> {
    if (isUnreachable(error)) throw error;
    await this.#recordFailure(error, drafts, orders);
  }

  #recordFailure(error: unknown, drafts: readonly NetworkDraft[], orders: readonly Order[]): Promise<void> {
    const failure = asFailure(error);
    return this.#deps.manager.store.transact((transaction) => {
      for (const draft of drafts.flatMap(({ network }) => draftTable.get(transaction, network.id) ?? []))
        if (draft.wanted !== undefined) draftTable.put(transaction, draft.network.id, { failure, ...draft });
      for (const [key] of orders) {
        const order = orderTable.get(transaction, key);
        if (order !== undefined) orderTable.put(transaction, key, { failure, ...order });
      }
    });
  }
}

type Order = readonly [key: string, lack: AddressOrder];

/** Converts a plugin's pool to a subnet. For overlays, a gateway address is reserved but unused. */
function subnetOf(
  driver: string,
  { family, addressSpace, pool, ...given }: AllocatedPool,
  config: PoolConfig | undefined,
): ClusterSubnet {
  const subnet = {
    family,
    addressSpace,
    subnet: pool,
    range: config?.ipRange ?? pool,
    reserved: config?.auxAddresses ?? {},
  };
  if (given.gateway === undefined) return subnet;
  const gateway = addressPart(given.gateway);
  return driver === "overlay"
    ? { ...subnet, reserved: { gateway, ...subnet.reserved } }
    : { ...subnet, gateway };
}
