import { answers, type NodeRecord } from "../../cluster/index.ts";
import { deepEqual, type Id, type Job, type Jobs, KeyedLock, waitUntil } from "../../core/index.ts";
import { type Loss, lossesOf } from "./losses.ts";
import { PeerProbes, type ProbeParts } from "./peer-probes.ts";
import { isDaemonUp, lostChannels } from "./probe-results.ts";
import { type Channel, mostTroubles, reportTroubles, type Trouble, troubleTable } from "./records.ts";

/** Each round probes this many peers round-robin, plus as many suspects, whatever the cluster size. */
const peersPerRound = 8;
/** Intervals between regular probe rounds, and between probes of suspect peers. */
const pauseMs = { round: 10_000, doubt: 2000 } as const;
/** Maximum number of peers in an on-demand probe. */
const mostPeers = 64;
/** How long an on-demand probe waits to learn the direction of a loss from the peer. */
const directionMs = 3000;
/** How long an on-demand probe waits for other nodes to retract stale loss reports. */
const reportsMs = 2000;
/** How long a packet or report from a peer counts as recent. */
const heardMs = 25_000;

/** The latest probe results for a peer. */
export interface PeerState {
  readonly isUp: boolean;
  /** Round-trip time through the tunnel. */
  readonly roundTripMs: number | undefined;
  /** When each failing channel started to fail, in monotonic ms. */
  readonly lost: ReadonlyMap<Channel, number>;
}

type Probes = Pick<PeerProbes, "probe" | "lastHeard" | "close">;
type OpenProbes = (...init: ConstructorParameters<typeof PeerProbes>) => Probes;

/** Probes other nodes on every channel the cluster needs, and reports failures to the managers. */
export class NodeProber {
  readonly #parts: ProbeParts;
  readonly #openProbes: OpenProbes;
  readonly #rounds: Job;
  readonly #reports: Job;
  readonly #lock = new KeyedLock();
  readonly #peers = new Map<Id, PeerState>();
  /** When each peer last reported that it can't reach this node's manager port. */
  readonly #lacking = new Map<Id, number>();
  /** The active probes and the configuration they were opened with. Unset if there are no peers. */
  #probes: { readonly basis: string; readonly probes: Probes } | undefined;
  /** The last report sent to the managers, if any. */
  #reported: readonly Trouble[] | undefined;
  #turn = 0;
  #nextRound = 0;

  /** Starts probing, and continues until `jobs` is stopped. */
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

  /** The latest probe results for each peer. */
  get peers(): ReadonlyMap<Id, PeerState> {
    return this.#peers;
  }

  /** Returns losses between running nodes: cluster-wide on a manager, only its own on a worker. */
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

  /** Probes peers now, then waits briefly for loss directions. Errors are recorded on the job. */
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

  /** Marks a channel lost after two consecutive failures, or three if the peer may have just died. */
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

  /** If the peer's datagrams arrive but ours go unanswered, the loss is outbound. */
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
    if (!node.isFollowing) this.#reported = undefined; // resend after reconnecting to a manager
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
