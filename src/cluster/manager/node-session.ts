import type { RequestHead, Upgrade } from "../../api/index.ts";
import { type Clock, type Id, isId, isWeftError, shortId, WeftError } from "../../core/index.ts";
import { noteCopy } from "../etcd/members.ts";
import type { NodeRequest } from "../feature.ts";
import type { Peer } from "../identity/index.ts";
import type {
  Addresses,
  AddressesRequest,
  Goodbye,
  HeardNodes,
  Heartbeat,
  Joined,
  JoinRequest,
  ManagerStatus,
  NodeFacts,
  RecordChanges,
  Renewed,
} from "../protocol.ts";
import type { AnswerBatch, AnswerReceipt } from "../questions/question.ts";
import { isNewSpeaker, recordSpeaker, refuseClone, type Speaker } from "./clones.ts";
import { fabricIn } from "./cluster-records.ts";
import type { Manager } from "./manager.ts";
import { checkKey, holderAt, homesOf, sourceOfKey } from "./node-keys.ts";
import { nodeOf } from "./nodes.ts";
import { Quota } from "./quota.ts";
import { nodeTable } from "./records.ts";
import { RefusalLog, type WarningLog } from "./refusal-log.ts";
import { Turns } from "./turns.ts";

/** The connection on which a request came. */
export interface NodeConnection {
  /** The address of the other end. */
  readonly source: string;
  /** Returns the node that the connection's certificate proves; see peerOf(). */
  readonly peer: (ca: string) => Peer;
  /** Called when a request of a node was admitted. `holder` names whose quota it uses. */
  readonly onAdmitted?: (holder: string) => void;
}

/** What all sessions of a manager's server share. */
export interface SessionParts {
  readonly manager: Manager;
  readonly clock: Clock;
  readonly refusals: RefusalLog;
  /** Returns a signal that fires when the manager has no quorum. */
  readonly quorum: () => AbortSignal;
  readonly quotas: Readonly<Record<"work" | "heartbeats" | "broadcasts", Quota>>;
  readonly turns: Turns;
  /** What ends each open stream of records, by the holder of its quota. The oldest stream comes first. */
  readonly streams: Map<string, Set<AbortController>>;
}

/** Returns the {@link SessionParts} of a new server. */
export function sessionParts(
  manager: Manager,
  clock: Clock,
  log: WarningLog,
  quorum: () => AbortSignal,
): SessionParts {
  const quotas = {
    /** A token stands for about a millisecond of the manager's time. */
    work: new Quota(clock, { perSecond: 200, burst: 2000 }),
    /** Heartbeats never wait behind a node's other requests. */
    heartbeats: new Quota(clock, { perSecond: 5, burst: 50 }),
    /** Requests that make every other node work, or that store much. */
    broadcasts: new Quota(clock, { perSecond: 0.2, burst: 30 }),
  };
  return {
    manager,
    clock,
    quorum,
    quotas,
    turns: new Turns(),
    streams: new Map(),
    refusals: new RefusalLog(log, clock),
  };
}

/** The tokens of a request that signs a certificate or reads all records, and the bytes of a body that cost one token. */
export const heavyTokens = 20;
const bytesPerToken = 4096;
/** How many addresses cost one token in a list, and how many if they change their holder. */
const addressesPerToken = 64;
const changesPerToken = 4;
/** Every node checks the entries of a goodbye. So many bytes of them count as one more broadcast. */
const bytesPerBroadcast = 32_768;
/** The most streams of records of a node. Each one gets every change. A node needs one, and may have lost others without a word. */
const mostStreams = 3;
/** How long a request may wait for its tokens, in ms. */
const waitForTokensMs = 5000;

/**
 * One request to a manager. One of the `admit` methods has to pass first: it finds out who asks, before anything else is read. The
 * operations throw INTERNAL otherwise.
 */
export class NodeSession {
  readonly #parts: SessionParts;
  readonly #connection: NodeConnection;
  #admitted: { readonly anyKey: boolean } | undefined;
  /** A join token, or the id of a node's daemon. */
  #token = "";

  constructor(parts: SessionParts, connection: NodeConnection) {
    this.#parts = parts;
    this.#connection = connection;
  }

  get manager(): Manager {
    return this.#parts.manager;
  }

  /** Admits a machine with a join token. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED and QUOTA_EXCEEDED. */
  admitJoiner({ token, bodyBytes }: RequestHead): Promise<void> {
    return this.#logged(async () => {
      this.manager.authority.roleOfToken(token);
      const tokens = heavyTokens + bodyBytes / bytesPerToken;
      const { work, broadcasts } = this.#parts.quotas;
      // Every node works for a join, and again when the new node leaves. Each new node also has quotas of its own.
      if (work.reserve(this.#joiner, tokens, 0) === undefined || !broadcasts.take(this.#joiner))
        throw new WeftError("QUOTA_EXCEEDED", "this machine tries to join too often: it has to wait");
      this.#token = token;
    });
  }

  /**
   * Admits a node, and lets it wait if it asks for too much. With `anyKey`, the node may have a former key, for a renewal. Throws
   * CERTIFICATE_REJECTED, CERTIFICATE_REPLACED, NODE_REMOVED, NODE_CLONED and QUOTA_EXCEEDED.
   */
  admitNode({ token, bodyBytes }: RequestHead, { tokens = 1, anyKey = false } = {}): Promise<void> {
    this.#token = token;
    return this.#logged(async () => {
      const { quotas, clock } = this.#parts;
      const peer = await this.#provedPeer();
      const waitMs = quotas.work.reserve(
        this.#holder(peer),
        tokens + bodyBytes / bytesPerToken,
        waitForTokensMs,
      );
      if (waitMs === undefined) throw tooOften(peer.id, "asks");
      if (waitMs > 0) await clock.sleep(waitMs);
      await this.#identify(anyKey);
    });
  }

  /** Admits a node's heartbeat. Throws as {@link admitNode} does. */
  admitHeartbeat({ token }: RequestHead): Promise<void> {
    this.#token = token;
    return this.#logged(async () => {
      const peer = await this.#provedPeer();
      if (!this.#parts.quotas.heartbeats.take(this.#holder(peer)))
        throw tooOften(peer.id, "sends heartbeats");
      await this.#identify(false);
    });
  }

  /** Admits a node that is a manager now, whatever its certificate says. Throws NOT_A_MANAGER, and as {@link admitNode} does. */
  async admitManager(head: RequestHead): Promise<void> {
    await this.admitNode(head);
    await this.#logged(async () => {
      const { manager } = this.#parts;
      if (nodeOf(manager.store, this.#node).role !== "manager") await manager.catchUp(); // it may have been promoted just now
      const { role, hostname } = nodeOf(manager.store, this.#node);
      if (role !== "manager")
        throw new WeftError("NOT_A_MANAGER", `node ${hostname} is a worker, and only a manager may do this`);
    });
  }

  join(request: JoinRequest): Promise<Joined> {
    const { manager, turns } = this.#parts;
    const { source } = this.#connection;
    return this.#logged(() =>
      turns.run(this.#joiner, () => manager.authority.join(this.#token, request, source)),
    );
  }

  renew(signingRequest: string): Promise<Renewed> {
    return this.#logged(() =>
      this.#inTurn(() => {
        const peer = this.#peer;
        return this.manager.authority.renew(peer, signingRequest, this.#sourceOf(peer));
      }),
    );
  }

  /** A certificate of the CA that goes must not get one of the CA that comes. Throws CERTIFICATE_REJECTED then. */
  async certifyEtcd(signingRequest: string): Promise<Renewed> {
    const { manager } = this.#parts;
    const certified = await manager.authority.certifyEtcd(this.#node, signingRequest);
    this.#connection.peer(fabricIn(manager.store).cas.keys[0]);
    return certified;
  }

  copyProgress(revision: number): Promise<void> {
    return this.#inTurn(() => noteCopy(this.manager.store, this.#node, revision));
  }

  status(): ManagerStatus {
    const { manager, quorum } = this.#parts;
    return { HasQuorum: !quorum().aborted, Restored: manager.info().restored ?? 0 };
  }

  /** Throws NO_QUORUM, because this manager's records may be old. The node then turns to another manager. */
  async heartbeat(heartbeat: Heartbeat): Promise<void> {
    const { manager, quorum } = this.#parts;
    const peer = this.#peer;
    const { id, key } = peer;
    manager.watch.hear(id);
    if (quorum().aborted) throw new WeftError("NO_QUORUM", "the manager has no quorum");
    const speaker = this.#speaker(peer);
    if (isNewSpeaker(manager.store, id, speaker))
      await manager.store.transact((transaction) =>
        recordSpeaker(transaction, id, speaker, heartbeat.StillRuns === true),
      );
    await manager.heartbeat(id, heartbeat, key);
  }

  heard(): HeardNodes {
    return this.manager.watch.heard();
  }

  async goodbye(goodbye: Goodbye): Promise<void> {
    const bytes = JSON.stringify(goodbye.Endpoints).length;
    this.#limitBroadcasts("says goodbye", 1 + Math.floor(bytes / bytesPerBroadcast));
    this.manager.watch.hear(this.#node);
    await this.#inTurn(() => this.manager.goodbye(this.#node, goodbye));
  }

  async update(facts: NodeFacts): Promise<void> {
    this.#limitBroadcasts("changes its addresses or its MTU");
    await this.#inTurn(() => {
      const { id, key } = this.#peer;
      return this.manager.updateFacts(id, facts, this.#connection.source, key);
    });
  }

  answer(batch: AnswerBatch): Promise<AnswerReceipt> {
    const inbox = this.manager.inboxes.get(batch.Question);
    return this.#inTurn(async () => inbox?.take(this.#node, batch) ?? { Taken: true }); // its reader has gone
  }

  /** Throws UNEXPECTED_CONNECTION unless this manager waits for this node's connection with this ticket. */
  dialBack(ticket: string): Upgrade {
    return { peer: "", take: this.manager.dialBacks.redeem(this.#node, ticket) };
  }

  leave(force: boolean): Promise<void> {
    return this.#inTurn(() => this.manager.removeNode(this.#node, { force }));
  }

  /**
   * Addresses cost tokens: those that the request names, those that the store has to write, and those of the answer, which every node
   * gets. The first two are paid before the work, because many requests may run at once. Throws QUOTA_EXCEEDED too.
   */
  async assignAddresses(network: string, request: AddressesRequest): Promise<Addresses> {
    const { manager, quotas } = this.#parts;
    const peer = this.#peer;
    const holder = this.#holder(peer);
    const pay = (tokens: number) => {
      if (quotas.work.reserve(holder, tokens, waitForTokensMs) === undefined) throw tooOften(peer.id, "asks");
    };
    pay(request.Kept.length / addressesPerToken);
    const answer = await manager.assignAddresses(peer.id, network, request, {
      mayRecall: () => quotas.broadcasts.take(`${peer.id} recalls`),
      beforeCommit: (changed) => pay(changed / changesPerToken),
      inTurn: (attempt) => this.#inTurn(attempt),
    });
    quotas.work.charge(
      holder,
      Math.max(0, answer.Addresses.length - request.Kept.length) / addressesPerToken,
    );
    return answer;
  }

  subscribe(network: string): Promise<void> {
    return this.#inTurn(() => this.manager.subscribe(this.#node, network));
  }

  addressesTold(): void {
    this.manager.addressReports.hear(this.#node);
  }

  /** Runs a feature's route when it is the node's turn. */
  forFeature<T>(run: (request: NodeRequest) => Promise<T> | T): Promise<T> {
    const limitBroadcasts = (what: string) => this.#limitBroadcasts(what);
    return this.#inTurn(async () => run({ manager: this.manager, node: this.#node, limitBroadcasts }));
  }

  /**
   * Ends when the node's certificate no longer counts, and when this manager loses the quorum. The node then asks again, and gets
   * the reason as an error. The oldest stream of a node that has too many ends too. `known` is as in RecordsRequest.
   */
  async *records(signal: AbortSignal, known = ""): AsyncIterable<RecordChanges> {
    const { manager, quorum, streams } = this.#parts;
    await this.#inTurn(() => manager.catchUp()); // the node may have newer records from another manager
    const holder = this.#holder(this.#peer);
    const own = new AbortController();
    const open = streams.get(holder) ?? new Set<AbortController>();
    streams.set(holder, open.add(own));
    for (const oldest of [...open].slice(0, -mostStreams)) oldest.abort();
    try {
      for await (const changes of manager.streams.open(
        this.#node,
        known,
        AbortSignal.any([signal, quorum(), own.signal]),
      )) {
        if (this.#refusal(false) !== undefined) return;
        yield changes;
      }
    } finally {
      open.delete(own);
      if (open.size === 0) streams.delete(holder);
    }
  }

  /** Every request of a node that writes, signs or reads all records goes through here, except its heartbeats. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#parts.turns.run(this.#holder(this.#peer), work);
  }

  /** Checks the certificate again, because a body can take long to come. */
  get #peer(): Peer {
    if (this.#admitted === undefined) throw new WeftError("INTERNAL", "nobody has checked who asks");
    const refusal = this.#refusal(this.#admitted.anyKey);
    if (refusal !== undefined) throw refusal;
    return this.#connection.peer(this.manager.authority.ca);
  }

  /** Returns whose quota a request uses. A thief who speaks from another machine must not use up the node's. */
  #holder(peer: Peer): string {
    const { manager } = this.#parts;
    const source = this.#sourceOf(peer);
    const homes = sourceOfKey(manager.store, peer) === source ? homesOf(manager.store, peer.id) : [];
    return holderAt(peer.id, source, homes);
  }

  /** Whose quota a join uses. */
  get #joiner(): string {
    return `joiner at ${this.#connection.source}`;
  }

  #speaker(peer: Peer): Speaker {
    return { id: isId(this.#token) ? this.#token : "", source: this.#sourceOf(peer) };
  }

  /** Returns from where a node speaks. WireGuard proves the machine that has joined, so its own address there is no second place. */
  #sourceOf(peer: Peer): string {
    const { store } = this.manager;
    const { source } = this.#connection;
    const node = nodeTable.get(store, peer.id);
    return (node?.wireguard !== undefined && source === node.address && sourceOfKey(store, peer)) || source;
  }

  get #node(): Id {
    return this.#peer.id;
  }

  /** Comes before the quotas, so that a thief cannot keep the node from being heard. */
  async #provedPeer(): Promise<Peer> {
    const { manager } = this.#parts;
    const peer = this.#connection.peer(manager.authority.ca);
    await manager.authority.noteKey(peer, this.#sourceOf(peer));
    return peer;
  }

  async #identify(anyKey: boolean): Promise<void> {
    const { manager } = this.#parts;
    // The node may have joined or renewed its certificate a moment ago, at another manager.
    if (this.#refusal(anyKey) !== undefined) await manager.catchUp();
    this.#admitted = { anyKey };
    const peer = this.#peer;
    if (!anyKey) manager.sources.set(peer.id, this.#connection.source);
    this.#connection.onAdmitted?.(this.#holder(peer));
  }

  /** Returns why the connection's certificate does not count now. */
  #refusal(anyKey: boolean): WeftError | undefined {
    const { manager, clock } = this.#parts;
    try {
      const peer = this.#connection.peer(manager.authority.ca);
      nodeOf(manager.store, peer.id);
      if (!anyKey) checkKey(manager.store, peer, clock.now());
      if (manager.watch.hears(peer.id)) refuseClone(manager.store, peer, this.#speaker(peer));
      return undefined;
    } catch (error) {
      if (isWeftError(error)) return error;
      throw error;
    }
  }

  #limitBroadcasts(what: string, tokens = 1): void {
    if (this.#parts.quotas.broadcasts.reserve(`${this.#holder(this.#peer)} ${what}`, tokens, 0) === undefined)
      throw tooOften(this.#node, what);
  }

  async #logged<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      this.#parts.refusals.add(this.#connection.source, error);
      throw error;
    }
  }
}

function tooOften(node: Id, what: string): WeftError {
  return new WeftError("QUOTA_EXCEEDED", `node ${shortId(node)} ${what} too often: it has to wait`);
}
