import assert from "node:assert/strict";
import type { Manager } from "../../../../src/cluster/manager/manager.ts";
import type { ClusterNetwork } from "../../../../src/cluster/records/records.ts";
import { type Id, isWeftError } from "../../../../src/core/index.ts";
import { startTime } from "../daemon-life.ts";
import type { MemoryCluster, MemoryHost } from "../memory-cluster.ts";
import type { Dice } from "./dice.ts";
import type { ServiceModel } from "./service-model.ts";

/** A simulation step, with a weight that sets how often it is picked. */
export type ScheduleStep = readonly [weight: number, run: (fixture: Fixture) => Promise<void> | void];

/** Networks that exist for the whole schedule. `back` is encrypted and dual-stack. */
export const fixedNetworks = ["front", "back"] as const;

/** The interval between invariant checks, in virtual ms. */
const checkEveryMs = 250;

/** A simulated cluster, plus the history of operations needed to check its invariants. */
export class Fixture {
  readonly cluster: MemoryCluster;
  readonly dice: Dice;
  readonly managers: readonly MemoryHost[];
  /** The compromised worker. Its daemon behaves normally, and attacks are injected alongside it. */
  readonly attacker: MemoryHost;
  readonly services: ServiceModel[] = [];
  /** Hosts that may currently be drained, and hosts that are shutting down. */
  readonly drained = new Set<MemoryHost>();
  readonly shuttingDown = new Set<MemoryHost>();
  /** When each host's last drain ended, in ms since the Unix epoch. */
  readonly lastEviction = new Map<MemoryHost, number>();
  /** The networks that were removed without force. */
  readonly removedNetworks = new Set<Id>();
  /** Networks created since the last invariant check. */
  readonly createdNetworks: ClusterNetwork[] = [];
  /** Checks that must hold at all times. Each throws on a violation. */
  readonly invariants: (() => void)[] = [];
  readonly #ids: ReadonlyMap<MemoryHost, Id>;
  #names = 0;

  /** The first hosts in `cluster` are the managers, and the last is the attacker. */
  constructor(cluster: MemoryCluster, dice: Dice, managers: number) {
    this.cluster = cluster;
    this.dice = dice;
    this.managers = cluster.hosts.slice(0, managers);
    this.attacker = cluster.hosts.at(-1) ?? assert.fail("the cluster has no hosts");
    this.#ids = new Map(cluster.hosts.map((host) => [host, host.node.records.joined.node]));
  }

  get hosts(): readonly MemoryHost[] {
    return this.cluster.hosts;
  }

  /** Hosts with a running daemon. */
  get up(): readonly MemoryHost[] {
    return this.hosts.filter(({ isUp }) => isUp);
  }

  /** Managers that are running and have quorum. */
  get quorate(): readonly MemoryHost[] {
    return this.managers.filter(({ isUp, etcd }) => isUp && (this.managers.length === 1 || etcd.hasQuorum));
  }

  /** The simulated wall-clock time, in ms since the Unix epoch. */
  get now(): number {
    return startTime + Math.floor(this.cluster.time.monotonic());
  }

  idOf(host: MemoryHost): Id {
    return this.#ids.get(host) ?? assert.fail(`${host.name} has not joined`);
  }

  /** Returns a unique name. */
  newName(kind: string): string {
    return `${kind}${++this.#names}`;
  }

  /** Adds a marker line to the cluster log. */
  note(text: string): void {
    this.cluster.log.push(`${Math.round(this.cluster.time.monotonic())} ===== ${text}`);
  }

  check(): void {
    for (const check of this.invariants) check();
  }

  /** Advances time, checking the invariants periodically. */
  async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= checkEveryMs) {
      await this.cluster.time.run(Math.min(left, checkEveryMs));
      this.check();
    }
  }

  /** Advances time until `work` settles and returns its result. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const end = () => {
      isDone = true;
    };
    work.then(end, end);
    for (let ms = 5, waited = 0; !isDone; waited += ms, ms = Math.min(2 * ms, checkEveryMs)) {
      assert.ok(waited < 100_000, "command timed out");
      await this.wait(ms);
    }
    return work;
  }

  /** Runs a command and returns whether it succeeded. Rejections are expected during partitions. */
  async attempt(what: string, command: () => Promise<unknown>): Promise<boolean> {
    this.note(what);
    return this.during(this.succeeds(what, command));
  }

  /** Like {@link attempt}, but the caller must advance virtual time. */
  async succeeds(what: string, command: () => Promise<unknown>): Promise<boolean> {
    try {
      await command();
      return true;
    } catch (error) {
      if (!isWeftError(error) || error.code === "INTERNAL") throw error;
      this.note(`${what} was rejected: ${error.message}`);
      return false;
    }
  }

  /** Runs a command on a random running manager. See {@link attempt}. */
  async command(
    what: string,
    run: (manager: Manager, host: MemoryHost) => Promise<unknown>,
  ): Promise<boolean> {
    const host = this.dice.any(this.managers.filter(({ isUp }) => isUp));
    return host !== undefined && this.attempt(`${host.name}: ${what}`, () => run(host.node.manager, host));
  }
}
