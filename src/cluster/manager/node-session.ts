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

/** The connection a request arrived on. */
export interface NodeConnection {
  /** The client's address. */
  readonly source: string;
  /** Authenticates the node by its client certificate; see peerOf(). */
  readonly peer: (ca: string) => Peer;
  /** Called once a node's request is admitted. `holder` identifies the quota to charge. */
  readonly onAdmitted?: (holder: string) => void;
}

/** State shared by all sessions of a manager's server. */
export interface SessionParts {
  readonly manager: Manager;
  readonly clock: Clock;
  readonly refusals: RefusalLog;
  /** Returns a signal that aborts when the manager loses quorum. */
  readonly quorum: () => AbortSignal;
  readonly quotas: Readonly<Record<"work" | "heartbeats" | "broadcasts", Quota>>;
  readonly turns: Turns;
  /** Abort controllers for open record streams, by quota holder, oldest first. */
  readonly streams: Map<string, Set<AbortController>>;
}

export function sessionParts(
  manager: Manager,
  clock: Clock,
  log: WarningLog,
  quorum: () => AbortSignal,
): SessionParts {
  const quotas = {
    /** One token represents about 1 ms of manager time. */
    work: new Quota(clock, { perSecond: 200, burst: 2000 }),
    /** Separate so that heartbeats never queue behind a node's other requests. */
    heartbeats: new Quota(clock, { perSecond: 5, burst: 50 }),
    /** Requests that fan out to every node or store a lot of data. */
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

/** Token cost of signing a certificate or reading all records, and body bytes per token. */
export const heavyTokens = 20;
const bytesPerToken = 4096;
/** Addresses per token, when merely listed and when allocated or freed. */
const addressesPerToken = 64;
const changesPerToken = 4;
/** Every node validates a shutdown notice, so each block of this size costs an extra broadcast. */
const bytesPerBroadcast = 32_768;
/** Record streams per node. A node needs only one, but earlier ones may be half-open. */
const mostStreams = 3;
/** How long a request may wait for rate limit tokens. */
const waitForTokensMs = 5000;

/**
 * Handles one request to a manager. One of the `admit` methods must authenticate the caller before the body
 * is read; otherwise the operations throw INTERNAL.
 */
export class NodeSession {
  readonly #parts: SessionParts;
  readonly #connection: NodeConnection;
  #admitted: { readonly anyKey: boolean } | undefined;
  /** A join token or a daemon instance ID. */
  #token = "";

  constructor(parts: SessionParts, connection: NodeConnection) {
    this.#parts = parts;
    this.#connection = connection;
  }

  get manager(): Manager {
    return this.#parts.manager;
  }

  /** Admits a joining host. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED or QUOTA_EXCEEDED. */
  admitJoiner({ token, bodyBytes }: RequestHead): Promise<void> {
    return this.#logged(async () => {
      this.manager.authority.roleOfToken(token);
      const tokens = heavyTokens + bodyBytes / bytesPerToken;
      const { work, broadcasts } = this.#parts.quotas;
      // Each join and later leave creates work on every node, and a new node gets fresh quotas.
      if (work.reserve(this.#joiner, tokens, 0) === undefined || !broadcasts.take(this.#joiner))
        throw new WeftError("QUOTA_EXCEEDED", "this machine tries to join too often: it has to wait");
      this.#token = token;
    });
  }

  /**
   * Authenticates a node and throttles it if it is over quota. `anyKey` accepts a superseded key, for
   * renewals. Throws CERTIFICATE_REJECTED, CERTIFICATE_REPLACED, NODE_REMOVED, NODE_CLONED or QUOTA_EXCEEDED.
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

  /** Like {@link admitNode}, but charges the heartbeat quota. */
  admitHeartbeat({ token }: RequestHead): Promise<void> {
    this.#token = token;
    return this.#logged(async () => {
      const peer = await this.#provedPeer();
      if (!this.#parts.quotas.heartbeats.take(this.#holder(peer)))
        throw tooOften(peer.id, "sends heartbeats");
      await this.#identify(false);
    });
  }

  /**
   * Like {@link admitNode}, but throws NOT_A_MANAGER unless the node is currently a manager, regardless of
   * the role in its certificate.
   */
  async admitManager(head: RequestHead): Promise<void> {
    await this.admitNode(head);
    await this.#logged(async () => {
      const { manager } = this.#parts;
      if (nodeOf(manager.store, this.#node).role !== "manager") await manager.catchUp(); // it may have just been promoted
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

  /**
   * Throws CERTIFICATE_REJECTED if the caller's certificate is from the outgoing CA, so that it cannot be
   * traded for one from the new CA.
   */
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

  /** Throws NO_QUORUM if this manager's records may be stale, so that the node fails over. */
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
    return this.#inTurn(async () => inbox?.take(this.#node, batch) ?? { Taken: true }); // the caller has gone
  }

  /** Throws UNEXPECTED_CONNECTION unless this manager expects a dial-back from this node with this ticket. */
  dialBack(ticket: string): Upgrade {
    return { peer: "", take: this.manager.dialBacks.redeem(this.#node, ticket) };
  }

  leave(force: boolean): Promise<void> {
    return this.#inTurn(() => this.manager.removeNode(this.#node, { force }));
  }

  /**
   * Charges tokens for the addresses listed in the request, written to the store, and returned (which fan out
   * to other nodes). The first two are charged up front because requests can run concurrently. Also throws
   * QUOTA_EXCEEDED.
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

  /** Runs a feature's handler, serialized with the node's other requests. */
  forFeature<T>(run: (request: NodeRequest) => Promise<T> | T): Promise<T> {
    const limitBroadcasts = (what: string) => this.#limitBroadcasts(what);
    return this.#inTurn(async () => run({ manager: this.manager, node: this.#node, limitBroadcasts }));
  }

  /**
   * Streams records until the node's certificate is no longer accepted or this manager loses quorum. The node
   * then reconnects and gets the reason as an error. If a node has too many streams, the oldest is closed.
   * See RecordsRequest for `known`.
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

  /** Serializes a node's requests that write, sign or read all records. Heartbeats are exempt. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#parts.turns.run(this.#holder(this.#peer), work);
  }

  /** Revalidates the certificate, since the request body may have taken a long time to arrive. */
  get #peer(): Peer {
    if (this.#admitted === undefined) throw new WeftError("INTERNAL", "nobody has checked who asks");
    const refusal = this.#refusal(this.#admitted.anyKey);
    if (refusal !== undefined) throw refusal;
    return this.#connection.peer(this.manager.authority.ca);
  }

  /** Returns the quota to charge. A stolen key used elsewhere must not drain the node's quota. */
  #holder(peer: Peer): string {
    const { manager } = this.#parts;
    const source = this.#sourceOf(peer);
    const homes = sourceOfKey(manager.store, peer) === source ? homesOf(manager.store, peer.id) : [];
    return holderAt(peer.id, source, homes);
  }

  /** The quota key for join requests. */
  get #joiner(): string {
    return `joiner at ${this.#connection.source}`;
  }

  #speaker(peer: Peer): Speaker {
    return { id: isId(this.#token) ? this.#token : "", source: this.#sourceOf(peer) };
  }

  /**
   * Returns the request's effective source address. WireGuard authenticates the host that joined, so its
   * tunnel address counts as the address the key was issued to.
   */
  #sourceOf(peer: Peer): string {
    const { store } = this.manager;
    const { source } = this.#connection;
    const node = nodeTable.get(store, peer.id);
    return (node?.wireguard !== undefined && source === node.address && sourceOfKey(store, peer)) || source;
  }

  get #node(): Id {
    return this.#peer.id;
  }

  /** Runs before rate limiting, so an attacker with a stolen key cannot hide the real node. */
  async #provedPeer(): Promise<Peer> {
    const { manager } = this.#parts;
    const peer = this.#connection.peer(manager.authority.ca);
    await manager.authority.noteKey(peer, this.#sourceOf(peer));
    return peer;
  }

  async #identify(anyKey: boolean): Promise<void> {
    const { manager } = this.#parts;
    // The node may have just joined or renewed its certificate through another manager.
    if (this.#refusal(anyKey) !== undefined) await manager.catchUp();
    this.#admitted = { anyKey };
    const peer = this.#peer;
    if (!anyKey) manager.sources.set(peer.id, this.#connection.source);
    this.#connection.onAdmitted?.(this.#holder(peer));
  }

  /** Returns the reason the client certificate is currently rejected, if any. */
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
