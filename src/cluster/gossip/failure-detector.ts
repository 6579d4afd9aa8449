// Failure detection follows SWIM (Das, Gupta and Motivala, 2002). Each node pings one peer per second. If there
// is no response, it retries through other peers and over TCP, and then broadcasts a suspicion. The suspect
// refutes that by signing a new presence. Otherwise each node marks it as failed when its own countdown ends.

import { type Id, type IpAddress, shortId } from "../../core/index.ts";
import type { Request, Response } from "./messages.ts";
import type { Member, Peer, Peers, PeersInit } from "./peers.ts";
import { sample, shuffled } from "./random.ts";
import type { TimerGroup } from "./timer-group.ts";

const probeIntervalMs = 1000;
/** The timeout for each of a probe's two stages. */
const pingTimeoutMs = 500;
const indirectPings = 3;
/** Retries in the second stage. A false suspicion costs two broadcasts, so packet loss must rarely cause one. */
const retries = 5;
/** Probe intervals until a suspect fails. Grows logarithmically in clusters of more than ten nodes. */
const suspicionIntervals = 4;
const maxBackoff = 8;

export interface FailureDetectorInit extends PeersInit {
  readonly timers: TimerGroup;
  readonly peers: Peers;
  readonly members: () => ReadonlyMap<string, Member>;
  /** Publishes a new incarnation of this node. */
  readonly refute: () => void;
  readonly onFailed: (node: Id) => void;
  /** Called when a node that was not considered alive responds. */
  readonly onContact: (peer: Peer) => Promise<void>;
}

export class FailureDetector {
  readonly counters = { probes: 0, failedProbes: 0 };
  readonly #init: FailureDetectorInit;
  /** The nodes that have not been probed in this round. */
  #round: Id[] = [];
  /** Multiplies the ping timeout. Grows when responses or local timers are late. */
  #backoff = 1;
  /** The nodes whose `onContact` call is in progress. */
  readonly #contacted = new Set<Id>();

  constructor(init: FailureDetectorInit) {
    this.#init = init;
  }

  start(): void {
    const { timers, random } = this.#init;
    timers.every(
      random,
      () => probeIntervalMs,
      () => {
        void this.#probeNext();
        void this.reconnect(1);
      },
    );
  }

  /** Pings up to `count` members that aren't alive. This both discovers new nodes and heals partitions. */
  async reconnect(count: number): Promise<void> {
    const { members, peers, random, replica } = this.#init;
    const missing = [...members().values()].filter(({ id }) => peers.healthOf(id) !== "alive");
    const targets = sample(random, missing, count).flatMap(({ id, address: recorded }) => {
      // If the node has moved, either its record or its presence may be out of date.
      const addresses = new Set([recorded, replica.addressOf(id) ?? recorded]);
      return Array.from(addresses, (address) => ({ id, address }));
    });
    await Promise.all(targets.map((peer) => this.#contact(peer)));
  }

  /** Sends one direct ping, and resolves with whether the peer responded. */
  ping({ id, address }: Peer, protocol: "udp" | "tcp" = "udp"): Promise<boolean> {
    const { peers, replica } = this.#init;
    const suspected = peers.healthOf(id) === "alive" ? undefined : replica.incarnationOf(id);
    return this.#isAcked(protocol, address, { type: "ping", node: shortId(id), suspected });
  }

  servePing(target: string, suspected: number | undefined): Response | undefined {
    const { node } = this.#init;
    if (target !== shortId(node)) return undefined; // meant for a previous owner of this address
    if (suspected !== undefined) this.suspect(node, suspected);
    return { type: "ack" };
  }

  async serveIndirectPing(id: Id): Promise<Response | undefined> {
    const address = this.#init.replica.addressOf(id);
    return address !== undefined && (await this.ping({ id, address })) ? { type: "ack" } : undefined;
  }

  /** Handles a suspicion raised by this node or by a peer. */
  suspect(id: Id, incarnation: number): void {
    const { node, replica, peers, members, timers, refute, onFailed } = this.#init;
    const isUnrefuted = () => replica.incarnationOf(id) === incarnation;
    if (!isUnrefuted() || peers.healthOf(id) !== "alive") return;
    if (id === node) {
      refute();
      return;
    }
    peers.mark(id, incarnation, "suspect");
    peers.broadcast("cluster", { type: "suspect", node: id, incarnation }, isUnrefuted);
    // Count intervals instead of setting a deadline, so that a stall of this process counts only once.
    const countDown = (intervals: number) => {
      if (!isUnrefuted()) return;
      if (intervals > 0) timers.after(probeIntervalMs, () => countDown(intervals - 1));
      else {
        peers.mark(id, incarnation, "failed");
        onFailed(id);
      }
    };
    countDown(Math.round(suspicionIntervals * Math.max(1, Math.log10(members().size))));
  }

  async #probeNext(): Promise<void> {
    const { replica, timers } = this.#init;
    const id = this.#nextTarget();
    const address = id && replica.addressOf(id);
    const incarnation = id && replica.incarnationOf(id);
    if (id === undefined || address === undefined || incarnation === undefined) return;
    this.counters.probes++;
    const timeoutMs = pingTimeoutMs * this.#backoff;
    const started = timers.monotonic();
    const direct = this.ping({ id, address });
    if (await timers.anySucceeds(timeoutMs, [direct])) {
      if (timers.monotonic() - started < pingTimeoutMs) this.#backoff = Math.max(1, this.#backoff - 1);
      return;
    }
    if (await this.#retry({ id, address }, direct, timeoutMs)) return;
    this.counters.failedProbes++;
    // If the timers fired late, this process was stalled and may not have read the response yet.
    const wasStalled = timers.monotonic() - started > 3 * timeoutMs;
    if (!wasStalled) this.suspect(id, incarnation);
    if (wasStalled || (await direct)) this.#backoff = Math.min(maxBackoff, 2 * this.#backoff);
  }

  /** Visits the live peers in a random order, which bounds the time until each one is probed. */
  #nextTarget(): Id | undefined {
    const { node, replica, peers, random } = this.#init;
    const isTarget = (id: Id) => id !== node && peers.healthOf(id) === "alive";
    if (!this.#round.some(isTarget)) this.#round = [...shuffled(random, replica.participants("cluster"))];
    return this.#round.splice(0, this.#round.findIndex(isTarget) + 1).at(-1);
  }

  /** Pings a peer over every path until `timeoutMs` has passed. A late response to `first` also counts. */
  async #retry(target: Peer, first: Promise<boolean>, timeoutMs: number): Promise<boolean> {
    const { peers, timers } = this.#init;
    const attempts = [first, this.ping(target, "tcp")];
    for (let retry = 0; retry < retries; retry++) {
      attempts.push(this.ping(target));
      for (const { id, address } of peers.pick("cluster", indirectPings))
        if (id !== target.id)
          attempts.push(this.#isAcked("udp", address, { type: "indirect-ping", node: target.id }));
      if (await timers.anySucceeds(timeoutMs / retries, attempts)) return true;
    }
    return false;
  }

  async #contact(peer: Peer): Promise<void> {
    const { timers, onContact } = this.#init;
    const responds =
      (await timers.anySucceeds(pingTimeoutMs, [this.ping(peer)])) || (await this.ping(peer, "tcp"));
    if (!responds || this.#contacted.has(peer.id)) return;
    this.#contacted.add(peer.id);
    await onContact(peer);
    this.#contacted.delete(peer.id);
  }

  async #isAcked(protocol: "udp" | "tcp", to: IpAddress, request: Request): Promise<boolean> {
    return (await this.#init.messenger.request(protocol, to, request))?.type === "ack";
  }
}
