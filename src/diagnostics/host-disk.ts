import { z } from "zod";
import { type Capacity, type DiskOperations, DiskUser, type NodeList, Pruned } from "../api/index.ts";
import { type ClusterNode, type NodeMethod, nodeListOf, nodeMethod } from "../cluster/index.ts";
import { type Clock, within } from "../core/index.ts";
import { type DiskDeps, diskUsers, type LocatedUser, measureTimeoutMs } from "./disk-users.ts";

const usageRpc = nodeMethod({ name: "disk-usage", body: z.null(), item: DiskUser });
const pruneRpc = nodeMethod({ name: "prune", body: z.null(), item: Pruned });

/** How long `weft doctor` waits for a new measurement before it uses the previous one. */
const doctorWaitMs = 5000;
/** A measurement is reused for this many times as long as it took, since a disk can stay low for weeks. */
const reuseFactor = 20;

export interface HostDiskInit extends Omit<DiskDeps, "records"> {
  readonly node: ClusterNode;
  readonly clock: Clock;
  readonly capacity: () => Promise<Capacity>;
  /** Removes the images that no task or rollback needs, and returns their names. */
  readonly collectImages: () => Promise<readonly string[]>;
}

/** Shows what uses the nodes' disks, and frees what is safe. Neither writes to the cluster's store, which may be full. */
export class HostDisk implements DiskOperations {
  readonly #init: HostDiskInit;
  #measuring: Promise<readonly LocatedUser[]> | undefined;
  #latest: readonly LocatedUser[] = [];
  /** Until when the list of problems reuses the last measurement, in monotonic ms. */
  #freshUntil = Number.NEGATIVE_INFINITY;

  constructor(init: HostDiskInit) {
    this.#init = init;
    const { nodeRpc } = init.node;
    nodeRpc.handle(usageRpc, async () => (await this.#measure()).map(({ device: _, ...user }) => user));
    nodeRpc.handle(pruneRpc, async () => [await this.#prune()]);
  }

  diskUsage(): Promise<readonly NodeList<DiskUser>[]> {
    return this.#callNodes(usageRpc);
  }

  prune(): Promise<readonly NodeList<Pruned>[]> {
    return this.#callNodes(pruneRpc);
  }

  /** Returns this host's disk users, from an earlier measurement if a new one takes long or fails, or `mayReuse` allows. */
  async recentUsers({ mayReuse }: { readonly mayReuse: boolean }): Promise<readonly LocatedUser[]> {
    if (mayReuse && this.#init.clock.monotonic() < this.#freshUntil) return this.#latest;
    await within(this.#init.clock, doctorWaitMs, Promise.allSettled([this.#measure()])); // `system df` reports errors
    return this.#latest;
  }

  #measure(): Promise<readonly LocatedUser[]> {
    const { clock, node } = this.#init;
    const start = clock.monotonic();
    this.#freshUntil = Number.POSITIVE_INFINITY; // so that a slow measurement keeps only one reader waiting
    this.#measuring ??= diskUsers({ ...this.#init, records: node.records })
      .then((users) => (this.#latest = users))
      .finally(() => {
        this.#measuring = undefined;
        this.#freshUntil = clock.monotonic() + reuseFactor * (clock.monotonic() - start);
      });
    return this.#measuring;
  }

  /** Images share layers, so only the file system knows how much their removal frees. */
  async #prune(): Promise<Pruned> {
    const { capacity, collectImages } = this.#init;
    const used = async () => (await capacity()).Disks.reduce((sum, { Bytes }) => sum + Bytes.Used, 0);
    const before = await used();
    const Images = [...new Set(await collectImages())];
    return { Images, FreedBytes: Images.length === 0 ? 0 : Math.max(0, before - (await used())) };
  }

  async #callNodes<Item>(rpc: NodeMethod<null, Item>): Promise<readonly NodeList<Item>[]> {
    const { nodeRpc, isManager } = this.#init.node;
    const nodes = isManager ? "all" : [nodeRpc.own];
    return (await nodeRpc.collect(rpc, null, { nodes, idleMs: 2 * measureTimeoutMs })).map(nodeListOf);
  }
}
