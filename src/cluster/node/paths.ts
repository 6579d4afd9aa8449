import { type Clock, ConcurrencyLimit, type IpAddress, KeyedLock } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { ProbePath } from "../../linux/kernel/index.ts";
import { linkMtuOf } from "../link-mtu.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { NodeRecord } from "../records/records.ts";
import type { NodeNetwork } from "./node-network.ts";

/** The network path from this node to another. */
export interface NodePath extends ProbePath {
  readonly node: NodeRecord;
  /** The result of the last probe, if any. */
  readonly result?: PathResult | undefined;
}

interface PathResult {
  /** The path MTU in bytes, or undefined if the node does not reply to echo requests. */
  readonly mtu: number | undefined;
  /** When the path was probed, in monotonic ms. */
  readonly checked: number;
}

export interface PathsInit {
  readonly records: NodeRecords;
  readonly facts: HostFacts;
  readonly clock: Clock;
  readonly network: Pick<NodeNetwork, "pathMtu">;
}

/** How long a probe result stays valid. */
const lifetimeMs = 5 * 60_000;
const maxConcurrentChecks = 16;
/** How long the link MTU is cached, since every record update checks the paths. */
const linkTtlMs = 1000;

/** Discovers the path MTU from this node to every other node. */
export class Paths {
  readonly #init: PathsInit;
  readonly #lock = new KeyedLock();
  #results = new Map<string, PathResult>();
  #link: { readonly address: IpAddress; readonly mtu: number; readonly time: number } | undefined;

  constructor(init: PathsInit) {
    this.#init = init;
  }

  /** Returns the paths to all other nodes. Empty until the first records arrive. */
  all(): readonly NodePath[] {
    const { records } = this.#init;
    const own = records.member && records.node(records.member.node);
    if (own === undefined) return [];
    const linkMtu = this.#linkMtu(own.vtep);
    return records.nodes
      .filter(({ id }) => id !== own.id)
      .map((node) => {
        const path = { from: own.vtep, to: node.vtep, linkMtu };
        return { ...path, node, result: this.#results.get(keyOf(path)) };
      });
  }

  /**
   * Returns the smallest path MTU to any node, capped at `linkMtu`. Unprobed paths count as `previous`, so
   * that a restart does not change the MTU.
   */
  mtu(linkMtu: number, previous = linkMtu): number {
    const found = this.all().map(({ result }) => (result === undefined ? previous : result.mtu));
    return Math.min(linkMtu, ...found.filter((mtu) => mtu !== undefined));
  }

  /**
   * Probes the paths selected by `isWanted`, skipping fresh results unless `again` is set. Returns whether
   * any were probed. Propagates errors from NodeNetwork.pathMtu().
   */
  check(
    isWanted: (path: NodePath) => boolean,
    { again, signal }: { readonly again: boolean; readonly signal: AbortSignal },
  ): Promise<boolean> {
    return this.#lock.run("check", async () => {
      const { clock, network } = this.#init;
      if (again) this.#link = undefined;
      const all = this.all();
      this.#results = new Map(all.flatMap((path) => (path.result ? [[keyOf(path), path.result]] : [])));
      const isStale = ({ result }: NodePath) =>
        result === undefined || clock.monotonic() - result.checked >= lifetimeMs;
      const due = all.filter((path) => isWanted(path) && (again || isStale(path)));
      const limit = new ConcurrencyLimit(maxConcurrentChecks);
      const checkOne = async (path: NodePath) => {
        // Keep the previous MTU if there is no reply.
        const mtu = (await network.pathMtu(path, signal)) ?? path.result?.mtu;
        this.#results.set(keyOf(path), { mtu, checked: clock.monotonic() });
      };
      await Promise.all(due.map((path) => limit.run(() => checkOne(path))));
      return due.length > 0;
    });
  }

  #linkMtu(address: IpAddress): number {
    const time = this.#init.clock.monotonic();
    if (this.#link?.address !== address || time - this.#link.time >= linkTtlMs)
      this.#link = { address, time, mtu: linkMtuOf(this.#init.facts, address) };
    return this.#link.mtu;
  }
}

function keyOf({ from, to, linkMtu }: ProbePath): string {
  return `${from} ${to} ${linkMtu}`;
}
