import type { RequestHead, UpgradeHandler } from "../../api/index.ts";
import { type Clock, type Id, isId, isWeftError, shortId, WeftError } from "../../core/index.ts";
import type { TlsPeer } from "../certificates/index.ts";
import type { NodeRequest } from "../feature.ts";
import { type DaemonInstance, isNewInstance, recordInstance, rejectClone } from "../membership/clones.ts";
import { markCaughtUp } from "../membership/etcd-members.ts";
import { checkKey, holderAt, homesOf, sourceOfKey } from "../membership/node-keys.ts";
import { nodeOf } from "../membership/nodes.ts";
import type {
  AddressesRequest,
  AddressesResponse,
  Heartbeat,
  JoinRequest,
  JoinResponse,
  LastSeenNodes,
  ManagerStatus,
  NodeInfo,
  RecordChanges,
  RenewResponse,
  ShutdownNotice,
} from "../protocol.ts";
import { fabricIn } from "../records/cluster-records.ts";
import { nodeTable } from "../records/records.ts";
import type { AnswerBatch, AnswerReceipt } from "../rpc/question.ts";
import { heavyTokens, Quota } from "../rpc/quota.ts";
import { Turns } from "../rpc/turns.ts";
import type { Manager } from "./manager.ts";
import { RejectionLog, type WarningLog } from "./rejection-log.ts";

/** The connection a request arrived on. */
export interface NodeConnection {
  /** The client's address. */
  readonly source: string;
  /** Authenticates the node by its client certificate; see peerOf(). */
  readonly peer: (ca: string) => TlsPeer;
  /** Called once a node's request is admitted. `holder` identifies the quota to charge. */
  readonly onAdmitted?: (holder: string) => void;
}

/** State shared by all sessions of a manager's server. */
export interface SessionDeps {
  readonly manager: Manager;
  readonly clock: Clock;
  readonly rejections: RejectionLog;
  /** Returns a signal that aborts when the manager loses quorum. */
  readonly quorum: () => AbortSignal;
  readonly quotas: Readonly<Record<"work" | "heartbeats" | "broadcasts", Quota>>;
  readonly turns: Turns;
  /** Abort controllers for open record streams, by quota holder, oldest first. */
  readonly streams: Map<string, Set<AbortController>>;
}

export function createSessionDeps(
  manager: Manager,
  clock: Clock,
  log: WarningLog,
  quorum: () => AbortSignal,
): SessionDeps {
  const quotas = {
    /** One token represents about 1 ms of manager time. */
    work: new Quota(clock, { perSecond: 200, burst: 2000 }),
    /** Separate so that heartbeats never queue behind a node's other requests. */
    heartbeats: new Quota(clock, { perSecond: 5, burst: 50 }),
    /** Rate limit for requests that fan out to every node or store a lot of data. */
    broadcasts: new Quota(clock, { perSecond: 0.2, burst: 30 }),
  };
  return {
    manager,
    clock,
    quorum,
    quotas,
    turns: new Turns(),
    streams: new Map(),
    rejections: new RejectionLog(log, clock),
  };
}

/** Request body bytes that cost one token. */
const bytesPerToken = 4096;
/** A shutdown notice costs one extra broadcast token per this many bytes, since every node parses it. */
const bytesPerBroadcast = 32_768;
/** Maximum record streams per node. A node needs only one, but its old streams may be half-open. */
const maxStreams = 3;
/** How long a request may wait for rate limit tokens. */
const waitForTokensMs = 5000;

/**
 * Handles one request to a manager. One of the `admit` methods must authenticate the caller before the body
 * is read; otherwise the operations throw INTERNAL.
 */
export class NodeSession {
  readonly #deps: SessionDeps;
  readonly #connection: NodeConnection;
  #admitted: { readonly anyKey: boolean } | undefined;
  /** A join token or a daemon instance ID. */
  #token = "";

  constructor(deps: SessionDeps, connection: NodeConnection) {
    this.#deps = deps;
    this.#connection = connection;
  }

  get manager(): Manager {
    return this.#deps.manager;
  }

  /** Admits a joining host. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED or QUOTA_EXCEEDED. */
  admitJoiner({ token, bodyBytes }: RequestHead): Promise<void> {
    return this.#logged(async () => {
      this.manager.authority.roleOfToken(token);
      const tokens = heavyTokens + bodyBytes / bytesPerToken;
      const { work, broadcasts } = this.#deps.quotas;
      // Rate-limit joins, because each one creates work on every node and gives the joiner fresh quotas.
      if (work.reserve(this.#joiner, tokens, 0) === undefined || !broadcasts.take(this.#joiner))
        throw new WeftError("QUOTA_EXCEEDED", "too many join attempts from this host. Try again later");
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
      const { quotas, clock } = this.#deps;
      const peer = await this.#authenticate();
      const waitMs = quotas.work.reserve(
        this.#holder(peer),
        tokens + bodyBytes / bytesPerToken,
        waitForTokensMs,
      );
      if (waitMs === undefined) throw rateLimited(peer.id, "sends requests");
      if (waitMs > 0) await clock.sleep(waitMs);
      await this.#identify(anyKey);
    });
  }

  /** Like {@link admitNode}, but charges the heartbeat quota. */
  admitHeartbeat({ token }: RequestHead): Promise<void> {
    this.#token = token;
    return this.#logged(async () => {
      const peer = await this.#authenticate();
      if (!this.#deps.quotas.heartbeats.take(this.#holder(peer)))
        throw rateLimited(peer.id, "sends heartbeats");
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
      const { manager } = this.#deps;
      if (nodeOf(manager.store, this.#node).role !== "manager") await manager.catchUp(); // it may have just been promoted
      const { role, hostname } = nodeOf(manager.store, this.#node);
      if (role !== "manager")
        throw new WeftError(
          "NOT_A_MANAGER",
          `this operation requires a manager, but node ${hostname} is a worker`,
        );
    });
  }

  join(request: JoinRequest): Promise<JoinResponse> {
    const { manager, turns } = this.#deps;
    const { source } = this.#connection;
    return this.#logged(() =>
      turns.run(this.#joiner, () => manager.authority.join(this.#token, request, source)),
    );
  }

  renew(signingRequest: string): Promise<RenewResponse> {
    return this.#logged(() =>
      this.#serialize(() => {
        const peer = this.#peer;
        return this.manager.authority.renew(peer, signingRequest, this.#sourceOf(peer));
      }),
    );
  }

  /**
   * Issues an etcd certificate. Throws CERTIFICATE_REJECTED if the caller's certificate is from the outgoing
   * CA, so that old credentials can't be exchanged for new ones.
   */
  async certifyEtcd(signingRequest: string): Promise<RenewResponse> {
    const { manager } = this.#deps;
    const certified = await manager.authority.certifyEtcd(this.#node, signingRequest);
    this.#connection.peer(fabricIn(manager.store).cas.keys[0]);
    return certified;
  }

  copyProgress(revision: number): Promise<void> {
    return this.#serialize(() => markCaughtUp(this.manager.store, this.#node, revision));
  }

  status(): ManagerStatus {
    const { manager, quorum } = this.#deps;
    return { HasQuorum: !quorum().aborted, Restored: manager.info().restored ?? 0 };
  }

  /** Throws NO_QUORUM if this manager's records may be stale, so that the node fails over. */
  async heartbeat(heartbeat: Heartbeat): Promise<void> {
    const { manager, quorum } = this.#deps;
    const peer = this.#peer;
    const { id, key } = peer;
    manager.liveness.markSeen(id);
    if (quorum().aborted) throw new WeftError("NO_QUORUM", "the manager has no quorum");
    const instance = this.#instance(peer);
    if (isNewInstance(manager.store, id, instance))
      await manager.store.transact((transaction) =>
        recordInstance(transaction, id, instance, heartbeat.StillRuns === true),
      );
    await manager.heartbeat(id, heartbeat, key);
  }

  lastSeen(): LastSeenNodes {
    return this.manager.liveness.lastSeen();
  }

  async shutdownNotice(shutdownNotice: ShutdownNotice): Promise<void> {
    const bytes = JSON.stringify(shutdownNotice.Endpoints).length;
    this.#limitBroadcasts("sends shutdown notices", 1 + Math.floor(bytes / bytesPerBroadcast));
    this.manager.liveness.markSeen(this.#node);
    await this.#serialize(() => this.manager.shutdownNotice(this.#node, shutdownNotice));
  }

  async update(info: NodeInfo): Promise<void> {
    this.#limitBroadcasts("changes its addresses or MTU");
    await this.#serialize(() => {
      const { id, key } = this.#peer;
      return this.manager.updateNodeInfo(id, info, this.#connection.source, key);
    });
  }

  respond(batch: AnswerBatch): Promise<AnswerReceipt> {
    const inbox = this.manager.inboxes.get(batch.Question);
    return this.#serialize(async () => inbox?.take(this.#node, batch) ?? { Taken: true }); // the caller has gone
  }

  /** Accepts a connection requested by the manager. Throws UNEXPECTED_CONNECTION on a bad ticket. */
  dialBack(ticket: string): UpgradeHandler {
    return { peer: "", take: this.manager.dialBacks.redeem(this.#node, ticket) };
  }

  leave(force: boolean): Promise<void> {
    return this.#serialize(() => this.manager.removeNode(this.#node, { force }));
  }

  assignAddresses(network: string, request: AddressesRequest): Promise<AddressesResponse> {
    return this.manager.assignAddresses(this.#node, network, request);
  }

  subscribe(network: string): Promise<void> {
    return this.#serialize(() => this.manager.subscribe(this.#node, network));
  }

  addressesReported(): void {
    this.manager.addressReports.markReported(this.#node);
  }

  /** Runs a feature's handler, serialized with the node's other requests. */
  forFeature<T>(run: (request: NodeRequest) => Promise<T> | T): Promise<T> {
    const limitBroadcasts = (what: string) => this.#limitBroadcasts(what);
    return this.#serialize(async () => run({ manager: this.manager, node: this.#node, limitBroadcasts }));
  }

  /**
   * Streams records until the node's certificate is no longer accepted or this manager loses quorum. The node
   * then reconnects and gets the reason as an error. If a node has too many streams, the oldest is closed.
   * See RecordsRequest for `known`.
   */
  async *records(signal: AbortSignal, known = ""): AsyncIterable<RecordChanges> {
    const { manager, quorum, streams } = this.#deps;
    await this.#serialize(() => manager.catchUp()); // the node may have newer records from another manager
    const holder = this.#holder(this.#peer);
    const controller = new AbortController();
    const open = streams.get(holder) ?? new Set<AbortController>();
    streams.set(holder, open.add(controller));
    for (const oldest of [...open].slice(0, -maxStreams)) oldest.abort();
    try {
      for await (const changes of manager.streams.open(
        this.#node,
        known,
        AbortSignal.any([signal, quorum(), controller.signal]),
      )) {
        if (this.#authError(false) !== undefined) return;
        yield changes;
      }
    } finally {
      open.delete(controller);
      if (open.size === 0) streams.delete(holder);
    }
  }

  /** Serializes a node's requests that write, sign or read all records. Heartbeats are exempt. */
  #serialize<T>(work: () => Promise<T>): Promise<T> {
    return this.#deps.turns.run(this.#holder(this.#peer), work);
  }

  /** Revalidates the certificate, since the request body may have taken a long time to arrive. */
  get #peer(): TlsPeer {
    if (this.#admitted === undefined) throw new WeftError("INTERNAL", "request has not been authenticated");
    const rejection = this.#authError(this.#admitted.anyKey);
    if (rejection !== undefined) throw rejection;
    return this.#connection.peer(this.manager.authority.ca);
  }

  /**
   * Returns the rate limit key. It depends on the source IP, so that an attacker with stolen credentials
   * can't drain the real node's quota.
   */
  #holder(peer: TlsPeer): string {
    const { manager } = this.#deps;
    const source = this.#sourceOf(peer);
    const homes = sourceOfKey(manager.store, peer) === source ? homesOf(manager.store, peer.id) : [];
    return holderAt(peer.id, source, homes);
  }

  /** The quota key for join requests. */
  get #joiner(): string {
    return `joiner at ${this.#connection.source}`;
  }

  #instance(peer: TlsPeer): DaemonInstance {
    return { id: isId(this.#token) ? this.#token : "", source: this.#sourceOf(peer) };
  }

  /**
   * Returns the request's effective source address. WireGuard authenticates the host that joined, so its
   * tunnel address counts as the address the key was issued to.
   */
  #sourceOf(peer: TlsPeer): string {
    const { store } = this.manager;
    const { source } = this.#connection;
    const node = nodeTable.get(store, peer.id);
    return (node?.wireguard !== undefined && source === node.address && sourceOfKey(store, peer)) || source;
  }

  get #node(): Id {
    return this.#peer.id;
  }

  /**
   * Verifies the client certificate and records its source address. Runs before rate limiting, so that an
   * attacker with a stolen key can't hide the real node's requests.
   */
  async #authenticate(): Promise<TlsPeer> {
    const { manager } = this.#deps;
    const peer = this.#connection.peer(manager.authority.ca);
    await manager.authority.recordKeyUse(peer, this.#sourceOf(peer));
    return peer;
  }

  async #identify(anyKey: boolean): Promise<void> {
    const { manager } = this.#deps;
    // The node may have just joined or renewed its certificate through another manager.
    if (this.#authError(anyKey) !== undefined) await manager.catchUp();
    this.#admitted = { anyKey };
    const peer = this.#peer;
    if (!anyKey) manager.sources.set(peer.id, this.#connection.source);
    this.#connection.onAdmitted?.(this.#holder(peer));
  }

  /** Returns the reason the client certificate is currently rejected, if any. */
  #authError(anyKey: boolean): WeftError | undefined {
    const { manager, clock } = this.#deps;
    try {
      const peer = this.#connection.peer(manager.authority.ca);
      nodeOf(manager.store, peer.id);
      if (!anyKey) checkKey(manager.store, peer, clock.now());
      if (manager.liveness.isAlive(peer.id)) rejectClone(manager.store, peer, this.#instance(peer));
      return undefined;
    } catch (error) {
      if (isWeftError(error)) return error;
      throw error;
    }
  }

  #limitBroadcasts(what: string, tokens = 1): void {
    if (this.#deps.quotas.broadcasts.reserve(`${this.#holder(this.#peer)} ${what}`, tokens, 0) === undefined)
      throw rateLimited(this.#node, what);
  }

  async #logged<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      this.#deps.rejections.add(this.#connection.source, error);
      throw error;
    }
  }
}

function rateLimited(node: Id, what: string): WeftError {
  return new WeftError(
    "QUOTA_EXCEEDED",
    `node ${shortId(node)} is rate limited because it ${what} too often`,
  );
}
