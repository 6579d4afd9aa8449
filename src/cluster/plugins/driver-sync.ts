import { z } from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import type { Driver, DriverNetwork } from "../../network/drivers/index.ts";
import { putDraft } from "../ipam/orders.ts";
import { allocationTable, asFailure, draftTable, type NetworkDraft } from "../records/plugin-records.ts";
import { type ClusterNetwork, networkTable, poolsOf, retiredTable } from "../records/records.ts";
import { ignoreRejection, isUnreachable, type PluginDeps } from "./plugin-deps.ts";
import { RetryLimit } from "./retry-limit.ts";

/** Options a driver adds to a network. Size-limited because they are replicated to all nodes. */
const AllocatedOptions = z
  .record(z.string(), z.string())
  .refine((options) => JSON.stringify(options).length <= 16_384);

/** Allocates and frees networks in a global-scope driver. Leader only; run() is not reentrant. */
export class DriverSync {
  readonly #deps: PluginDeps;
  readonly #name: string;
  readonly #retries: RetryLimit;
  /** Whether allocateNetwork() has been replayed on this host's driver for all existing networks. */
  #isReplayed = false;

  constructor(deps: PluginDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
    this.#retries = new RetryLimit(name, deps.log);
  }

  /** Frees removed or abandoned networks, then allocates new ones. Throws if the driver is down. */
  async run(): Promise<void> {
    const {
      manager: { store },
      drivers,
    } = this.#deps;
    const gone = this.#allocated().filter((id) => existing(store, id) === undefined);
    const drafts = draftTable
      .list(store)
      .filter(({ network, wanted, failure }) => network.driver === this.#name && !wanted && !failure);
    if (gone.length + drafts.length === 0) return;
    try {
      const driver = await drivers.network(this.#name);
      await store.transact(() => {}); // catch up on the previous leader's commits
      for (const id of gone) {
        if (!(await this.#markReleasing(id))) continue;
        await this.#retries.attempt(id, async () => driver.freeNetwork?.(id));
        await store.transact((transaction) => allocationTable.delete(transaction, id));
      }
      if (drafts.length > 0 && !this.#isReplayed) await this.#replay(driver);
      for (const draft of drafts)
        await this.#allocate(driver, draft).catch((error: unknown) => {
          if (isUnreachable(error)) throw error;
          return this.#fail(error, [draft]);
        });
    } catch (error) {
      this.#isReplayed = false;
      await this.#fail(error, drafts);
      throw error;
    }
  }

  /** Marks an allocation for release. Returns false if the network turns out to exist. */
  #markReleasing(network: Id): Promise<boolean> {
    return this.#deps.manager.store.transact((transaction) => {
      if (existing(transaction, network) !== undefined) return false;
      allocationTable.put(transaction, network, { plugin: this.#name, network, isReleasing: true });
      return true;
    });
  }

  #allocated(): readonly Id[] {
    return allocationTable
      .list(this.#deps.manager.store)
      .flatMap(({ plugin, network }) => (plugin === this.#name ? network : []));
  }

  #others(except: Id): readonly Omit<DriverNetwork, "driverState">[] {
    return this.#allocated()
      .filter((id) => id !== except)
      .flatMap((id) => existing(this.#deps.manager.store, id) ?? [])
      .map(viewOf);
  }

  async #replay(driver: Driver): Promise<void> {
    for (const network of this.#allocated().flatMap((id) => existing(this.#deps.manager.store, id) ?? []))
      await driver.allocateNetwork?.(viewOf(network), this.#others(network.id)).catch(ignoreRejection);
    this.#isReplayed = true;
  }

  async #allocate(driver: Driver, { network }: NetworkDraft): Promise<void> {
    const { store } = this.#deps.manager;
    const { id } = network;
    const isWanted = await store.transact((transaction) => {
      if (draftTable.has(transaction, id))
        allocationTable.put(transaction, id, { plugin: this.#name, network: id });
      return draftTable.has(transaction, id);
    });
    if (!isWanted) return;
    const result = AllocatedOptions.safeParse(
      await driver.allocateNetwork?.(viewOf(network), this.#others(id)),
    );
    if (!result.success)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `invalid allocateNetwork response from driver ${this.#name}: options are too long or are not strings`,
      );
    const options = { ...network.options, ...result.data };
    await store.transact((transaction) => {
      const draft = draftTable.get(transaction, id);
      // The requesting manager may have timed out, or another leader may have freed the network.
      const allocation = allocationTable.get(transaction, id);
      if (draft && !draft.failure && allocation && !allocation.isReleasing)
        putDraft(transaction, { network: { ...network, options }, asksDriver: false });
    });
  }

  #fail(error: unknown, drafts: readonly NetworkDraft[]): Promise<void> {
    return this.#deps.manager.store.transact((transaction) => {
      for (const draft of drafts.flatMap(({ network }) => draftTable.get(transaction, network.id) ?? []))
        draftTable.put(transaction, draft.network.id, { failure: asFailure(error), ...draft });
    });
  }
}

function existing(reader: StoreReader, id: Id): ClusterNetwork | undefined {
  return networkTable.get(reader, id) ?? retiredTable.get(reader, id);
}

function viewOf(network: ClusterNetwork): Omit<DriverNetwork, "driverState"> {
  const { id, name, options, internal, subnets } = network;
  const has = (wanted: number) => subnets.some(({ family }) => family === wanted);
  return { id, name, options, internal, ipv4: has(4), ipv6: has(6), pools: poolsOf(network) };
}
