// Managers call nodes over the reverse connections that nodes keep open. If a node has none to the calling
// manager, another manager relays the stream. Calls never write to the store, so they work without quorum.

import { addAbortListener, setMaxListeners } from "node:events";
import { type Duplex, PassThrough } from "node:stream";
import {
  type Clock,
  drained,
  type Id,
  isWeftError,
  messageOf,
  splice,
  unlessAborted,
  WeftError,
} from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { maxMessageLength, StatusMessage } from "../protocol.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { isResponsive, type NodeStatus } from "../records/node-status.ts";
import { nodeTable, uniqueNameOf } from "../records/records.ts";
import type { RpcReply, RpcRequest } from "./connection.ts";
import { isDisconnected, type NodeConnections } from "./node-connections.ts";
import {
  type MethodHandler,
  type NodeMethod,
  type ResponseLimits,
  readResponse,
  writeResponse,
} from "./node-method.ts";
import { closeSignal, loopbackPair } from "./stream.ts";

export interface NodeRpcInit {
  readonly records: NodeRecords;
  readonly clock: Clock;
  readonly hostname: () => string;
  readonly node: {
    /** Throws NOT_IN_CLUSTER, NOT_A_MANAGER or NO_QUORUM if no manager is running on this host. */
    readonly manager: {
      readonly store: Store;
      readonly connections: NodeConnections;
      statusOf(node: Id): NodeStatus;
    };
    readonly isManager: boolean;
  };
}

export interface CallOptions {
  readonly nodes: readonly Id[] | "all" | "others";
  /** Nodes to leave out. */
  readonly except?: readonly Id[];
  /**
   * A node fails if it sends nothing for this many ms. Infinity makes the call endless: it resumes after a
   * lost connection, and includes nodes that join later.
   */
  readonly idleMs: number;
  /** If set, `idleMs` applies to a node's whole response. */
  readonly limits?: ResponseLimits;
  readonly signal?: AbortSignal | undefined;
}

/** Part of one node's response. `failure` explains why the response is incomplete. */
export interface ResponsePart<Item> {
  readonly node: Id;
  readonly items: readonly Item[];
  readonly isLast: boolean;
  readonly failure?: string | undefined;
  /** Set once when an endless call starts waiting for an unresponsive node. */
  readonly outage?: string;
}

/** One node's whole response. */
export interface NodeResponse<Item> extends Omit<ResponsePart<Item>, "isLast" | "outage"> {
  readonly hostname: string;
}

/** Validates a request and returns the function that serves its stream. */
type StreamHandler = (body: unknown) => Promise<(stream: Duplex) => void>;

const collectLimits: ResponseLimits = { items: 5000, bytes: 8_000_000 };

/** How often a call checks its node's status, and retries while the node is not connected. */
const pollMs = 250;

/** How long a node may take to accept a two-way stream. */
const acceptTimeoutMs = 10_000;

/** The node ID of a host that is not in a cluster. */
const standaloneId = "0".repeat(64) as Id; // 64 hexadecimal digits

/** Calls methods on nodes, and serves this node's. Any host can call itself; only managers can call others. */
export class NodeRpc {
  readonly #init: NodeRpcInit;
  readonly #handlers = new Map<string, StreamHandler>();
  readonly #served = new Set<Duplex>();

  constructor(init: NodeRpcInit) {
    this.#init = init;
  }

  /** This host's node ID. */
  get own(): Id {
    return this.#init.records.member?.node ?? standaloneId;
  }

  /** Returns a node's display name. */
  hostnameOf(node: Id): string {
    const record = this.#init.records.node(node);
    if (record === undefined) return node === this.own ? this.#init.hostname() : node;
    return uniqueNameOf(record);
  }

  /** Registers this host's implementation of a method. */
  handle<Body, Item>(method: NodeMethod<Body, Item>, handler: MethodHandler<Body, Item>): void {
    this.handleStream(method.name, async (input) => {
      const body = method.body.parse(input);
      return (stream) => void writeResponse(stream, handler, body);
    });
  }

  /** Registers a handler for {@link openStream}. */
  handleStream(name: string, handler: StreamHandler): void {
    this.#handlers.set(name, handler);
  }

  /** Calls a method on several nodes and yields their responses as they arrive. Never throws. */
  async *stream<Body, Item>(
    method: NodeMethod<Body, Item>,
    body: Body,
    options: CallOptions,
  ): AsyncIterable<ResponsePart<Item>> {
    const { nodes, idleMs, signal } = options;
    const isEndless = idleMs === Number.POSITIVE_INFINITY;
    const parts = new PassThrough({ objectMode: true, highWaterMark: 2 }).setMaxListeners(0);
    const closed = closeSignal(parts);
    setMaxListeners(0, closed); // one per node
    const called = new Set<Id>(options.except);
    let running = 0;
    const end = () => void parts.end();
    const endIfDone = () => running === 0 && !(isEndless && nodes === "others") && end();
    const read = async (node: Id) => {
      called.add(node);
      running++;
      for await (const part of this.#respond(node, method, body, options, closed))
        if (parts.writable && !parts.write(part)) await drained(parts);
      running--;
      endIfDone();
    };
    const callNewNodes = () => {
      for (const node of this.#select(nodes)) if (!called.has(node)) void read(node);
    };
    using listeners = new DisposableStack();
    if (isEndless) listeners.defer(this.#init.records.changes.subscribe(callNewNodes));
    if (signal !== undefined) listeners.use(addAbortListener(signal, end));
    if (signal?.aborted) return;
    callNewNodes();
    endIfDone();
    yield* parts;
  }

  /** Like {@link stream}, but returns whole responses, sorted by hostname. Each must end within `idleMs`. */
  async collect<Body, Item>(
    method: NodeMethod<Body, Item>,
    body: Body,
    options: CallOptions,
  ): Promise<readonly NodeResponse<Item>[]> {
    const received = new Map<Id, Item[]>();
    const responses: NodeResponse<Item>[] = [];
    for await (const part of this.stream(method, body, { ...options, limits: collectLimits })) {
      const { node, isLast, failure } = part;
      const items = received.getOrInsert(node, []);
      items.push(...part.items);
      if (isLast) responses.push({ node, hostname: this.hostnameOf(node), items, failure });
    }
    return responses.sort((a, b) => a.hostname.localeCompare(b.hostname, "en", { numeric: true }));
  }

  /**
   * Opens a two-way stream to a node. It closes when the node goes down or is removed, or when
   * `signal` aborts. Throws NODE_UNREACHABLE or `signal.reason`.
   */
  async openStream(node: Id, name: string, body: unknown, signal: AbortSignal): Promise<Duplex> {
    const timer = { ms: acceptTimeoutMs, since: this.#init.clock.monotonic() };
    try {
      return await this.#open({ node, name, body }, timer, signal);
    } catch (error) {
      signal.throwIfAborted();
      throw new WeftError(
        "NODE_UNREACHABLE",
        `cannot reach node ${this.hostnameOf(node)}: ${failureOf(error)}`,
      );
    } finally {
      timer.since = paused;
    }
  }

  /** Serves a manager's request, or relays it if it is for another node. */
  async serve(request: RpcRequest): Promise<RpcReply> {
    const { node = this.own } = request;
    if (node === this.own) return { kind: "stream", serve: await this.#accept(request) };
    if (!this.#init.node.isManager) throw new WeftError("NODE_UNREACHABLE", "only managers relay calls");
    const { connections } = this.#init.node.manager;
    const onward = await connections.open([node], request, AbortSignal.timeout(acceptTimeoutMs));
    const serve = (stream: Duplex) =>
      splice(stream, onward, () => {
        stream.destroy();
        onward.destroy();
      });
    return { kind: "stream", serve };
  }

  /** Stops serving. Endless calls resume when the daemon is back. */
  close(): void {
    this.#handlers.clear();
    for (const stream of this.#served) stream.destroy();
  }

  #select(nodes: CallOptions["nodes"]): readonly Id[] {
    if (typeof nodes !== "string") return nodes;
    const others = this.#init.records.nodes.map(({ id }) => id).filter((id) => id !== this.own);
    return nodes === "all" ? [this.own, ...others] : others;
  }

  async #accept({ name, body }: RpcRequest): Promise<(stream: Duplex) => void> {
    const serve = await this.#handlers.get(name)?.(body);
    if (serve === undefined) throw new WeftError("NODE_UNREACHABLE", "daemon is starting or shutting down");
    return (stream) => {
      this.#served.add(stream.once("close", () => this.#served.delete(stream)));
      serve(stream);
    };
  }

  /** Yields one node's response, ending with a part that has `isLast` set. Never throws. */
  async *#respond<Body, Item>(
    node: Id,
    method: NodeMethod<Body, Item>,
    first: Body,
    { idleMs, limits }: CallOptions,
    signal: AbortSignal,
  ): AsyncIterable<ResponsePart<Item>> {
    const { clock } = this.#init;
    const timer = { ms: idleMs, since: clock.monotonic() };
    let body = first;
    let isOutageReported = false;
    while (!signal.aborted) {
      try {
        const stream = await this.#open({ node, name: method.name, body }, timer, signal);
        isOutageReported = false;
        for await (const items of readResponse(stream, method, limits)) {
          for (const item of items) body = method.resume?.(body, item) ?? body;
          if (limits === undefined) timer.since = paused; // a slow reader is not the node's fault
          yield { node, items, isLast: false };
          if (limits === undefined) timer.since = clock.monotonic();
        }
        return yield { node, items: [], isLast: true };
      } catch (error) {
        const isEndless = idleMs === Number.POSITIVE_INFINITY;
        if (isEndless && isWeftError(error, "NODE_REMOVED")) return yield { node, items: [], isLast: true };
        if (!isEndless || !isDisconnected(error))
          return yield { node, items: [], isLast: true, failure: failureOf(error) };
        if (isWeftError(error, "NODE_UNREACHABLE") && !isOutageReported) {
          isOutageReported = true;
          yield { node, items: [], isLast: false, outage: failureOf(error) };
        }
      }
      await clock.sleep(pollMs);
    }
  }

  /** Opens a stream to a node, waiting for it to connect if necessary, and supervises it until it closes. */
  async #open(request: NodeRequest, timer: IdleTimer, signal: AbortSignal): Promise<Duplex> {
    const call = new AbortController();
    void this.#supervise(request.node, timer, signal, call);
    try {
      const stream = await unlessAborted(call.signal, this.#connect(request, call.signal));
      call.signal.addEventListener("abort", () => stream.destroy(call.signal.reason));
      return stream.once("close", () => call.abort());
    } catch (error) {
      call.abort();
      throw error;
    }
  }

  async #connect(request: NodeRequest, signal: AbortSignal): Promise<Duplex> {
    const { node, records, clock } = this.#init;
    if (request.node === this.own) {
      const [near, far] = loopbackPair();
      (await this.#accept(JSON.parse(JSON.stringify(request))))(far);
      return near;
    }
    for (; ; await clock.sleep(pollMs, signal)) {
      const { manager } = node;
      const relays = records.nodes
        .filter(({ id, role }) => role === "manager" && isResponsive(manager.statusOf(id)))
        .map(({ id }) => id);
      try {
        return await manager.connections.open([request.node, ...relays], request, signal);
      } catch (error) {
        if (!isDisconnected(error)) throw error;
      }
    }
  }

  /** Aborts `call` when the timer expires, `signal` aborts, or the node becomes unavailable. */
  async #supervise(node: Id, timer: IdleTimer, signal: AbortSignal, call: AbortController): Promise<void> {
    const { clock } = this.#init;
    using _listener = addAbortListener(signal, () => call.abort(signal.reason));
    try {
      for (; ; await clock.sleep(pollMs, call.signal)) {
        signal.throwIfAborted();
        if (node !== this.own) this.#checkAvailable(node, timer.since !== paused);
        if (clock.monotonic() - timer.since >= timer.ms)
          throw new Error(`no response within ${timer.ms / 1000}s`);
      }
    } catch (error) {
      call.abort(error);
    }
  }

  /** Unless the caller `isWaiting` for it, a node may miss heartbeats, so overload doesn't end exec sessions. */
  #checkAvailable(node: Id, isWaiting: boolean): void {
    const { manager } = this.#init.node;
    if (!nodeTable.has(manager.store, node))
      throw new WeftError("NODE_REMOVED", "node was removed from the cluster");
    const status = manager.statusOf(node);
    if (status.state === "down" || status.code === "incompatible" || (isWaiting && !isResponsive(status)))
      throw new WeftError("NODE_UNREACHABLE", `node is ${status.state} (${status.reason})`);
  }
}

type NodeRequest = RpcRequest & { readonly node: Id };

/** Expires `ms` after `since`, which is in monotonic ms or {@link paused}. */
interface IdleTimer {
  readonly ms: number;
  since: number;
}
const paused = Number.POSITIVE_INFINITY;

/** Describes a failed call. The text is sanitized, because it may come from the node. */
function failureOf(error: unknown): string {
  if (isWeftError(error, "NOT_A_MANAGER")) return "only managers can query other nodes";
  return StatusMessage.parse(messageOf(error).slice(0, maxMessageLength));
}
