import { type EtcdConfig, EtcdProcess } from "../../../src/cluster/etcd/etcd-process.ts";
import type { Timers } from "../../../src/gossip/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import type { DaemonLife } from "./daemon-life.ts";
import { EtcdHistory } from "./etcd-history.ts";
import { EtcdMembers } from "./etcd-members.ts";
import { MemoryEtcdClient } from "./memory-etcd-client.ts";

/** What an etcd has on its disk: its id, and the cluster that it belongs to. */
export interface EtcdData {
  readonly id: string;
  readonly members: EtcdMembers;
  readonly history: EtcdHistory;
}

/**
 * The etcd of a host in memory. There is no Raft: all members share one history, and a member answers while it runs and reaches a
 * majority of the voters. So there are no elections in etcd, and leases also expire while no member has a quorum.
 */
export class MemoryEtcd {
  /** Set while a learner has received the commits, but has applied only these. */
  backlog: EtcdHistory | undefined;
  readonly #time: Timers;
  readonly #neighbours: () => readonly MemoryEtcd[];
  #data: EtcdData | undefined;
  /** Set while etcd runs. */
  #config: EtcdConfig | undefined;

  /** `neighbours` returns the etcds of all hosts that exchange packets with this host in both directions, its own included. */
  constructor(time: Timers, neighbours: () => readonly MemoryEtcd[]) {
    this.#time = time;
    this.#neighbours = neighbours;
  }

  /** The member's data while it runs. Undefined also before it has found its cluster, and after its removal. */
  get running(): EtcdData | undefined {
    const data = this.#data;
    return this.#config !== undefined && data?.members.get(data.id) !== undefined ? data : undefined;
  }

  /** Whether this member runs and reaches a majority of the voters. */
  get hasQuorum(): boolean {
    return this.running?.members.hasQuorum((id) => this.reaches(id)) ?? false;
  }

  /** Whether another member of the same cluster runs, and exchanges packets with this one. */
  reaches(id: string): boolean {
    return this.#neighbours().some(
      ({ running }) => running?.id === id && running.members === this.#data?.members,
    );
  }

  /** Returns a daemon's handle of this etcd. etcd ends with the daemon. */
  processOf(life: DaemonLife): EtcdProcess {
    life.atEnd(() => this.stop());
    return new MemoryEtcdProcess(this, life);
  }

  /** Starts etcd unless it runs. Without data, it founds a cluster or looks for its peers. */
  run(config: EtcdConfig): void {
    this.#config = config;
    if (this.#data === undefined && config.newCluster !== undefined)
      this.#enter({ members: new EtcdMembers(this.#url), history: new EtcdHistory(this.#time) });
    this.findCluster();
  }

  /** Lets an etcd without data ask its peers for its member. A real one tries this at each of its restarts. */
  findCluster(): void {
    if (this.#data !== undefined || this.#config === undefined) return;
    const urls = [...this.#config.peers.values()];
    for (const peer of this.#neighbours())
      if (this.#data === undefined && peer.running !== undefined && urls.includes(peer.#url))
        this.#enter(peer.running);
  }

  stop(): void {
    this.#config = undefined;
  }

  /** Ends etcd and deletes its data. */
  erase(): void {
    this.stop();
    this.#data = undefined;
  }

  get #url(): string {
    return this.#config?.peers.get(this.#config.node) ?? "";
  }

  #enter({ members, history }: Omit<EtcdData, "id">): void {
    const id = members.claim(this.#url);
    if (id !== undefined) this.#data = { id, members, history };
  }
}

/** Replaces every method of the real class that uses a file or a process. */
class MemoryEtcdProcess extends EtcdProcess {
  override readonly client: MemoryEtcdClient;
  readonly #etcd: MemoryEtcd;
  readonly #life: DaemonLife;

  constructor(etcd: MemoryEtcd, life: DaemonLife) {
    super("/not/there", life.clock, testJobs());
    this.client = new MemoryEtcdClient(etcd, life.clock);
    this.#etcd = etcd;
    this.#life = life;
  }

  override run(config: EtcdConfig): Promise<void> {
    return this.#life.ifAlive(async () => this.#etcd.run(config));
  }

  override stop(): Promise<void> {
    return this.#life.ifAlive(async () => this.#etcd.stop());
  }

  override erase(): Promise<void> {
    return this.#life.ifAlive(async () => this.#etcd.erase());
  }
}
