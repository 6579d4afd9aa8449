import assert from "node:assert/strict";
import type { Manager } from "../../../../src/cluster/manager/manager.ts";
import type { ClusterNetwork } from "../../../../src/cluster/manager/records.ts";
import { type Id, isWeftError } from "../../../../src/core/index.ts";
import { firstMoment } from "../daemon-life.ts";
import type { MemoryCluster, MemoryHost } from "../memory-cluster.ts";
import type { Dice } from "./dice.ts";
import type { OrderedService } from "./ordered-service.ts";

/** Something that a schedule can do, and how often it does so compared with other steps. */
export type Step = readonly [weight: number, run: (scene: Scene) => Promise<void> | void];

/** The networks that every schedule has from its beginning to its end. `back` is encrypted and has IPv6. */
export const lastingNetworks = ["front", "back"] as const;

/** How often the invariants are checked while the time passes, in ms. */
const lookEveryMs = 250;

/** The cluster of a schedule, and what the schedule has done to it. */
export class Scene {
  readonly cluster: MemoryCluster;
  readonly dice: Dice;
  readonly managers: readonly MemoryHost[];
  /** The worker that lies. Its daemon is honest: the lies come on top. */
  readonly liar: MemoryHost;
  readonly services: OrderedService[] = [];
  /** The hosts that may be drained now, and those that are shutting down. */
  readonly drained = new Set<MemoryHost>();
  readonly shuttingDown = new Set<MemoryHost>();
  /** When each host's last drain ended, in ms since 1970. */
  readonly lastEviction = new Map<MemoryHost, number>();
  /** The networks that were removed without force. */
  readonly removedNetworks = new Set<Id>();
  /** The networks that were created since the invariants were last checked. */
  readonly createdNetworks: ClusterNetwork[] = [];
  /** The invariants that hold at any time. Each throws if it is broken. */
  readonly invariants: (() => void)[] = [];
  readonly #ids: ReadonlyMap<MemoryHost, Id>;
  #names = 0;

  /** The first hosts of `cluster` are its managers, and the last one lies. */
  constructor(cluster: MemoryCluster, dice: Dice, managers: number) {
    this.cluster = cluster;
    this.dice = dice;
    this.managers = cluster.hosts.slice(0, managers);
    this.liar = cluster.hosts.at(-1) ?? assert.fail("the cluster has no host");
    this.#ids = new Map(cluster.hosts.map((host) => [host, host.node.records.joined.node]));
  }

  get hosts(): readonly MemoryHost[] {
    return this.cluster.hosts;
  }

  /** The hosts whose daemons run. */
  get up(): readonly MemoryHost[] {
    return this.hosts.filter(({ isUp }) => isUp);
  }

  /** The managers that can decide something now. */
  get deciding(): readonly MemoryHost[] {
    return this.managers.filter(({ isUp, etcd }) => isUp && (this.managers.length === 1 || etcd.hasQuorum));
  }

  /** The time of the hosts' clocks, in ms since 1970. */
  get now(): number {
    return firstMoment + Math.floor(this.cluster.time.monotonic());
  }

  idOf(host: MemoryHost): Id {
    return this.#ids.get(host) ?? assert.fail(`${host.name} has not joined`);
  }

  /** Returns a name that nothing has had before. */
  newName(kind: string): string {
    return `${kind}${++this.#names}`;
  }

  /** Writes into the log of the nodes what the schedule does. */
  note(text: string): void {
    this.cluster.log.push(`${Math.round(this.cluster.time.monotonic())} ===== ${text}`);
  }

  /** Checks the invariants. */
  look(): void {
    for (const check of this.invariants) check();
  }

  /** Lets the time pass, and checks the invariants meanwhile. */
  async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= lookEveryMs) {
      await this.cluster.time.run(Math.min(left, lookEveryMs));
      this.look();
    }
  }

  /** Lets the time pass until `work` has ended, and returns its result. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const end = () => {
      isDone = true;
    };
    work.then(end, end);
    for (let ms = 5, waited = 0; !isDone; waited += ms, ms = Math.min(2 * ms, lookEveryMs)) {
      assert.ok(waited < 100_000, "a command never ends");
      await this.wait(ms);
    }
    return work;
  }

  /** Runs a command, and returns whether it has succeeded. weft may refuse it, because a host may be cut off. */
  async attempt(what: string, command: () => Promise<unknown>): Promise<boolean> {
    this.note(what);
    return this.during(this.succeeds(what, command));
  }

  /** Like {@link attempt}, but the caller has to let the time pass. */
  async succeeds(what: string, command: () => Promise<unknown>): Promise<boolean> {
    try {
      await command();
      return true;
    } catch (error) {
      if (!isWeftError(error) || error.code === "INTERNAL") throw error;
      this.note(`${what} is refused: ${error.message}`);
      return false;
    }
  }

  /** Runs a command on any manager that runs; see {@link attempt}. */
  async command(
    what: string,
    run: (manager: Manager, host: MemoryHost) => Promise<unknown>,
  ): Promise<boolean> {
    const host = this.dice.any(this.managers.filter(({ isUp }) => isUp));
    return host !== undefined && this.attempt(`${host.name}: ${what}`, () => run(host.node.manager, host));
  }
}
