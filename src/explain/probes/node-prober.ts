import { answers, type NodeRecord } from "../../cluster/index.ts";
import { deepEqual, type Id, type Job, type Jobs, KeyedLock, waitUntil } from "../../core/index.ts";
import { type Loss, lossesOf } from "./losses.ts";
import { PeerProbes, type ProbeParts } from "./peer-probes.ts";
import { isDaemonUp, lostChannels } from "./probe-results.ts";
import { type Channel, mostTroubles, reportTroubles, type Trouble, troubleTable } from "./records.ts";

/** A node probes so many peers in turn, and as many that are in doubt. So its work does not grow with the cluster. */
const peersPerRound = 8;
/** The pause between two rounds, and between two probes of the peers in doubt, in ms. */
const pauseMs = { round: 10_000, doubt: 2000 } as const;
/** A user's command probes no more peers than this. */
const mostPeers = 64;
/** How long such a command waits until the other end has shown the direction of a loss, in ms. */
const directionMs = 3000;
/** How long it waits for other nodes to take back the report of a loss that has ended, in ms. */
const reportsMs = 2000;
/** What a peer has said or sent counts for so many ms. */
const heardMs = 25_000;

/** What the last probes of a peer have shown. */
export interface PeerState {
  readonly isUp: boolean;
  /** The round trip through the tunnel in ms. */
  readonly roundTripMs: number | undefined;
  /** Since when each lost channel has failed, in ms of the monotonic clock. */
  readonly lost: ReadonlyMap<Channel, number>;
}

type Probes = Pick<PeerProbes, "probe" | "lastHeard" | "close">;
type OpenProbes = (...init: ConstructorParameters<typeof PeerProbes>) => Probes;

/** Probes the other nodes on each channel that the cluster needs, and tells the managers what is lost. */
export class NodeProber {
  readonly #parts: ProbeParts;
  readonly #openProbes: OpenProbes;
  readonly #rounds: Job;
  readonly #reports: Job;
  readonly #lock = new KeyedLock();
  readonly #peers = new Map<Id, PeerState>();
  /** When each peer has last said that it does not reach this node's manager. */
  readonly #lacking = new Map<Id, number>();
  /** The probes, with what they were made from. A host without peers has none. */
  #probes: { readonly basis: string; readonly probes: Probes } | undefined;
  /** What the managers know. Undefined until this daemon has told them. */
  #reported: readonly Trouble[] | undefined;
  #turn = 0;
  #nextRound = 0;

  /** Probes until `jobs` ends. */
  constructor(parts: ProbeParts, jobs: Jobs, openProbes: OpenProbes = (...init) => new PeerProbes(...init)) {
    const { records } = parts.node;
    this.#parts = parts;
    this.#openProbes = openProbes;
    this.#rounds = jobs.add("probes of the other nodes");
    this.#reports = jobs.add("report of lost probes");
    let reports = records.all(troubleTable);
    const unsubscribe = records.changes.subscribe(() => {
      if (this.#basis() !== this.#probes?.basis) this.#close();
      if (
        this.#probes === undefined ||
        (reports !== records.all(troubleTable) && records.all(troubleTable).size > 0)
      )
        this.#rounds.wake();
      reports = records.all(troubleTable);
    });
    jobs.signal.addEventListener("abort", () => {
      unsubscribe();
      this.#close();
    });
    void this.#rounds.repeat({ pauseMs: pauseMs.doubt }, () => this.#round());
    void this.#reports.repeat({ pauseMs: pauseMs.round }, () => this.#report());
  }

  /** What the last probes of each peer have shown. */
  get peers(): ReadonlyMap<Id, PeerState> {
    return this.#peers;
  }

  /** Returns what is lost: on a manager between all nodes, and on a worker to and from itself. Nodes that do not run are left out. */
  losses(): readonly Loss[] {
    const { node } = this.#parts;
    const { own } = node.records;
    if (own === undefined) return [];
    const manager = node.isManager ? node.manager : undefined;
    const others =
      manager === undefined ? [...node.records.all(troubleTable).values()] : troubleTable.list(manager.store);
    const isCurrent = (id: Id) =>
      id !== own.id &&
      node.records.node(id) !== undefined &&
      (manager ? answers(manager.statusOf(id)) : this.#peers.get(id)?.isUp === true);
    const runs = (id: Id) => !["away", "down"].includes(manager?.statusOf(id).state ?? "");
    const reports = [
      { reporter: own.id, troubles: this.#troubles() },
      ...others.filter(({ reporter }) => isCurrent(reporter)),
    ];
    return lossesOf(reports).filter(({ from, to }) => runs(from) && runs(to));
  }

  /** Probes the peers now, and waits a little for the directions of what is lost. A failure shows as that of the job. */
  async probeNow(): Promise<void> {
    const { node, clock } = this.#parts;
    const began = clock.monotonic();
    const first = (peer: NodeRecord) => Number(peer.role === "manager" || this.#isInDoubt(peer));
    await this.#rounds.attempt(() =>
      this.#probeAll(
        this.#others()
          .toSorted((a, b) => first(b) - first(a))
          .slice(0, mostPeers),
      ),
    );
    const own = node.records.member?.node;
    const isFresh = () => clock.monotonic() - began >= reportsMs;
    const isKnown = () =>
      this.losses().every(
        ({ from, to, isDirected }) => isFresh() && (isDirected || (from !== own && to !== own)),
      );
    await waitUntil(clock, { withinMs: directionMs, everyMs: 50 }, isKnown);
  }

  async #round(): Promise<void> {
    const now = this.#parts.clock.monotonic();
    const others = this.#others();
    const inTurn = (peers: readonly NodeRecord[]) => {
      const first = (this.#turn * peersPerRound) % Math.max(1, peers.length);
      return [...peers.slice(first), ...peers.slice(0, first)].slice(0, peersPerRound);
    };
    const isDue = now >= this.#nextRound || this.#probes === undefined;
    if (isDue) this.#nextRound = now + pauseMs.round;
    if (isDue) this.#turn++;
    await this.#probeAll([
      ...new Set([
        ...(isDue ? inTurn(others) : []),
        ...inTurn(others.filter((peer) => this.#isInDoubt(peer))),
      ]),
    ]);
  }

  async #probeAll(peers: readonly NodeRecord[]): Promise<void> {
    const probes = this.#open();
    if (probes === undefined) return;
    await Promise.all(peers.map((peer) => this.#lock.run(peer.id, () => this.#probe(probes, peer))));
    this.#reports.wake();
  }

  /** A channel counts as lost when it has failed twice in a row. A peer that answers on none gets a third try, because it may have died. */
  async #probe(probes: Probes, peer: NodeRecord): Promise<void> {
    const began = this.#parts.clock.monotonic();
    const known = this.#peers.get(peer.id)?.lost ?? new Map<Channel, number>();
    let suspects: readonly Channel[] | undefined;
    for (let count = 1; this.#probes?.probes === probes; count++) {
      const results = await probes.probe(
        peer,
        known.has("manager") || suspects?.includes("manager") === true,
      );
      suspects = lostChannels(results).filter((channel) => suspects?.includes(channel) ?? true);
      const needed = results.echo === "silent" && results.gossipPing === "silent" ? 3 : 2;
      if (count < needed && suspects.some((channel) => !known.has(channel))) continue;
      const lost = new Map(suspects.map((channel) => [channel, known.get(channel) ?? began]));
      const roundTripMs = results.echo === "silent" ? undefined : results.echo;
      if (this.#probes?.probes === probes)
        this.#peers.set(peer.id, { isUp: isDaemonUp(results), roundTripMs, lost });
      return;
    }
  }

  /** If a peer's datagrams arrive while this node's get no answer, then this node's are lost. */
  #troubles(): readonly Trouble[] {
    const now = this.#parts.clock.monotonic();
    const ofPeer = (peer: NodeRecord): Trouble[] => [
      ...Array.from(this.#peers.get(peer.id)?.lost ?? [], ([channel, since]): Trouble => {
        const heard = this.#probes?.probes.lastHeard(peer, channel) ?? Number.NEGATIVE_INFINITY;
        const isConnection = channel === "gossip TCP" || channel === "manager" || channel === "etcd";
        return {
          peer: peer.id,
          channel,
          direction: isConnection || heard > Math.max(since, now - heardMs) ? "out" : "unknown",
        };
      }),
      ...(now - (this.#lacking.get(peer.id) ?? -heardMs) < heardMs
        ? [{ peer: peer.id, channel: "manager", direction: "in" } as const]
        : []),
    ];
    return this.#others().flatMap(ofPeer).slice(0, mostTroubles);
  }

  async #report(): Promise<void> {
    const { node } = this.#parts;
    const troubles = this.#troubles();
    if (!node.isFollowing) this.#reported = undefined; // the next manager may have other records
    if (!node.isFollowing || this.#probes === undefined || deepEqual(troubles, this.#reported)) return;
    await node.managers.call(reportTroubles, [...troubles]);
    this.#reported = troubles;
  }

  #isInDoubt({ id }: NodeRecord): boolean {
    const { records } = this.#parts.node;
    return (
      (this.#peers.get(id)?.lost.size ?? 0) > 0 ||
      records.all(troubleTable).has(`${records.member?.node}/${id}`)
    );
  }

  #others(): readonly NodeRecord[] {
    const { nodes, member, goodbyes } = this.#parts.node.records;
    return nodes.filter(({ id }) => id !== member?.node && !goodbyes.has(id));
  }

  #basis(): string | undefined {
    const { records, hasTunnelPorts, gossip } = this.#parts.node;
    const { own, fabric, nodes, isClone } = records;
    return own && fabric && nodes.length > 1 && !isClone && hasTunnelPorts && gossip
      ? `${own.id} ${own.number} ${own.vtep} ${fabric.dataPort}`
      : undefined;
  }

  #open(): Probes | undefined {
    const { own, fabric } = this.#parts.node.records;
    const basis = this.#basis();
    if (basis !== this.#probes?.basis) this.#close();
    if (basis === undefined || own === undefined || fabric === undefined || this.#rounds.group.signal.aborted)
      return undefined;
    this.#probes ??= {
      basis,
      probes: this.#openProbes(this.#parts, own, fabric.dataPort, (peer, { lacksManager }) => {
        if (lacksManager) this.#lacking.set(peer, this.#parts.clock.monotonic());
        const hasNews =
          lacksManager || this.#lacking.delete(peer) || (this.#peers.get(peer)?.lost.size ?? 0) > 0;
        if (hasNews) this.#reports.wake();
      }),
    };
    return this.#probes.probes;
  }

  #close(): void {
    this.#probes?.probes.close();
    this.#probes = this.#reported = undefined;
    this.#peers.clear();
    this.#lacking.clear();
  }
}
