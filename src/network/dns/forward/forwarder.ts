import type { Id } from "../../../core/index.ts";
import { FairShare } from "../fair-share.ts";
import type { NameFilter } from "../name-filter.ts";
import { rcode, recordType } from "../protocol.ts";
import { copyQuery, type Query } from "../query.ts";
import type { Forward, ForwardRequest, Reply } from "../responder.ts";
import { answerLimit, encodeErrorReply } from "../response.ts";
import { AnswerCache, type CacheLimits, defaultCacheLimits } from "./answer-cache.ts";
import { encodeClientAnswer } from "./client-answer.ts";
import { Lookup, type LookupDeps, type LookupResult } from "./lookup.ts";
import { Probes } from "./probes.ts";
import { withSearch } from "./search.ts";
import { SocketSlots } from "./socket-slots.ts";
import type { Upstream } from "./upstream.ts";
import { type UpstreamQuestion, upstreamQuestion } from "./upstream-question.ts";
import { type Forwarding, usableServers } from "./upstream-server.ts";
import { type UpstreamSet, UpstreamSets } from "./upstream-sets.ts";

/** Host-wide limits on DNS forwarding. `FairShare` and `SocketSlots` divide them among sandboxes. */
export interface ForwardLimits {
  /** Maximum concurrent lookups across all sandboxes. */
  readonly lookups: number;
  /** Maximum queries waiting on lookups, across all sandboxes. */
  readonly waiting: number;
  /** Maximum open sockets, divided among upstream servers and then among each server's sandboxes. */
  readonly sockets: number;
  readonly cache: CacheLimits;
}

/**
 * With these defaults, one sandbox can use at most half the lookups (1,024), matching Docker's per-container
 * limit (moby: daemon/libnetwork/resolver.go, maxConcurrent). An unresponsive server can tie up at most half
 * the sockets (1,536). A single sandbox can use at most a third of the sockets (1,024) for any one server.
 */
export const defaultForwardLimits: ForwardLimits = {
  lookups: 2048,
  waiting: 8192,
  sockets: 3072,
  cache: defaultCacheLimits,
};

export interface ForwarderInit extends Omit<LookupDeps, "slots"> {
  readonly limits: ForwardLimits;
  /** Returns the filter for every name that a sandbox sends upstream, including those in search domains. */
  readonly filterOf?: (sandbox: Id) => NameFilter | undefined;
}

interface SandboxForwarding {
  readonly sandbox: Id;
  readonly set: UpstreamSet;
  /** Per-sandbox copy of the dependencies, so that sockets count against this sandbox's limit. */
  readonly deps: LookupDeps;
  readonly forward: Forward;
}

/** A client query waiting on a lookup. */
interface Waiter {
  readonly sandbox: Id;
  readonly query: Query;
  readonly limit: number;
  readonly resolve: (reply: Reply) => void;
}

interface PendingLookup {
  readonly lookup: Lookup;
  /** The sandbox whose quota this lookup counts against. */
  readonly owner: Id;
  waiters: Waiter[];
}

/**
 * Forwards queries for names outside a sandbox's networks to its upstream servers. Sandboxes with the same
 * servers share cached answers and in-flight lookups. Server health is shared by all sandboxes that use the
 * server.
 */
export class Forwarder {
  readonly #init: ForwarderInit;
  readonly #sockets: SocketSlots<Upstream, Id | undefined>;
  readonly #cache: AnswerCache<Id>;
  readonly #probes: Probes;
  readonly #sets: UpstreamSets;
  readonly #sandboxes = new Map<Id, SandboxForwarding>();
  readonly #lookups = new Map<string, PendingLookup>();
  readonly #lookupSlots: FairShare<Id>;
  readonly #waitingSlots: FairShare<Id>;

  constructor(init: ForwarderInit) {
    this.#init = init;
    this.#sockets = new SocketSlots(init.limits.sockets);
    this.#cache = new AnswerCache(init.limits.cache);
    this.#probes = new Probes({ ...init, slots: this.#sockets.of(undefined) });
    this.#sets = new UpstreamSets((upstream) => this.#probes.cancel(upstream));
    this.#lookupSlots = new FairShare(init.limits.lookups);
    this.#waitingSlots = new FairShare(init.limits.waiting);
  }

  /** Sets a sandbox's upstream servers. In-flight lookups continue with the old ones. */
  set(sandbox: Id, forwarding: Forwarding): void {
    const before = this.#sandboxes.get(sandbox);
    const servers = usableServers(forwarding);
    if (servers.length === 0) this.#sandboxes.delete(sandbox);
    else {
      const direct: Forward = (request) => {
        const current = this.#sandboxes.get(sandbox); // the config may change between the queries of a search
        return current === undefined ? undefined : this.#forward(current, request);
      };
      const filtered: Forward = (request) =>
        this.#init.filterOf?.(sandbox)?.answer(request, direct) ?? direct(request);
      const entry: SandboxForwarding = {
        sandbox,
        set: this.#sets.acquire(servers),
        deps: { ...this.#init, slots: this.#sockets.of(sandbox) },
        forward: withSearch(filtered, forwarding.search ?? []),
      };
      this.#sandboxes.set(sandbox, entry);
    }
    if (before !== undefined) this.#sets.release(before.set);
  }

  /** Returns a sandbox's forwarding function, or undefined if it has no upstream servers. */
  upstreamsOf(sandbox: Id): Forward | undefined {
    return this.#sandboxes.get(sandbox)?.forward;
  }

  /** Removes `sandbox`, dropping its pending queries and canceling lookups with no other waiters. */
  remove(sandbox: Id): void {
    const forwarding = this.#sandboxes.get(sandbox);
    this.#sandboxes.delete(sandbox);
    this.#cache.disown(sandbox);
    if (forwarding !== undefined) this.#sets.release(forwarding.set);
    for (const [key, pending] of [...this.#lookups]) {
      const gone = pending.waiters.filter((waiter) => waiter.sandbox === sandbox);
      if (gone.length === 0) continue;
      pending.waiters = pending.waiters.filter((waiter) => waiter.sandbox !== sandbox);
      if (pending.waiters.length === 0) this.#cancel(key, pending);
      for (const waiter of gone) this.#answer(waiter, undefined);
    }
  }

  /** Clears the cache. In-flight lookups continue, and their results are still cached. */
  flushCache(): void {
    this.#cache.clear();
  }

  /** The number of lookups in flight. */
  get lookups(): number {
    return this.#lookups.size;
  }

  /** Removes all sandboxes and closes all sockets. */
  close(): void {
    for (const sandbox of [...this.#sandboxes.keys()]) this.remove(sandbox);
    for (const [key, pending] of [...this.#lookups]) {
      this.#cancel(key, pending); // its sandbox no longer has upstream servers
      for (const waiter of pending.waiters) this.#answer(waiter, undefined);
    }
    this.#probes.close();
  }

  #forward(entry: SandboxForwarding, { query, transport }: ForwardRequest): Reply | Promise<Reply> {
    const { sandbox, set } = entry;
    if (isRefusedType(query.question.type)) return encodeErrorReply(query, rcode.REFUSED);
    const question = upstreamQuestion(query);
    const key = `${set.id} ${question.key}`;
    const limit = answerLimit(query, transport);
    const time = this.#init.now();
    const cached = this.#cache.get(key, time, sandbox);
    if (cached !== undefined) {
      return encodeResult(query, cached.result, Math.floor((time - cached.storedAt) / 1000), limit);
    }
    if (!this.#tryAcquire(sandbox, key)) {
      return encodeErrorReply(query, rcode.SERVFAIL); // fail fast instead of letting the client time out
    }
    return new Promise((resolve) => {
      const waiter = { sandbox, query: copyQuery(query), limit, resolve };
      const pending = this.#lookups.get(key);
      if (pending === undefined) this.#start(key, entry, question, waiter);
      else pending.waiters.push(waiter);
    });
  }

  /** Acquires the slots that a new query needs. Returns false if a limit has been reached. */
  #tryAcquire(sandbox: Id, key: string): boolean {
    if (!this.#waitingSlots.take(sandbox)) return false;
    if (this.#lookups.has(key) || this.#lookupSlots.take(sandbox)) return true;
    this.#waitingSlots.release(sandbox);
    return false;
  }

  #start(
    key: string,
    { sandbox, set, deps }: SandboxForwarding,
    question: UpstreamQuestion,
    waiter: Waiter,
  ): void {
    const lookup = new Lookup(set.upstreams, question, deps, (result) => {
      this.#finish(key, result);
      this.#probes.start(set.upstreams); // the lookup may have marked a server as suspect
    });
    this.#lookups.set(key, { lookup, owner: sandbox, waiters: [waiter] });
    this.#probes.start(set.upstreams, question);
    lookup.start();
  }

  #finish(key: string, result: LookupResult): void {
    const pending = this.#lookups.get(key);
    if (pending === undefined) return; // unreachable
    this.#forget(key, pending);
    const [first] = pending.waiters; // the lookup's owner may have been removed
    if (first !== undefined) this.#cache.put(key, result, this.#init.now(), first.sandbox);
    for (const waiter of pending.waiters) {
      this.#answer(waiter, encodeResult(waiter.query, result, 0, waiter.limit));
    }
  }

  #cancel(key: string, pending: PendingLookup): void {
    pending.lookup.cancel();
    this.#forget(key, pending);
  }

  #forget(key: string, { owner }: PendingLookup): void {
    this.#lookups.delete(key);
    this.#lookupSlots.release(owner);
  }

  #answer({ sandbox, resolve }: Waiter, reply: Reply): void {
    this.#waitingSlots.release(sandbox);
    resolve(reply);
  }
}

function encodeResult(query: Query, result: LookupResult, ageSeconds: number, limit: number): Buffer {
  if (result.kind === "failure") return encodeErrorReply(query, result.rcode);
  return encodeClientAnswer(query, result, ageSeconds, limit);
}

/** The range of transaction and zone transfer QTYPEs: TKEY, TSIG, IXFR and AXFR (RFC 6895 §3.1). */
const firstTransaction = 249;
const lastTransaction = 252;

/** Whether this QTYPE gets REFUSED: OPT, TKEY, TSIG, and zone transfers, which span many messages. */
function isRefusedType(type: number): boolean {
  return type === recordType.OPT || (type >= firstTransaction && type <= lastTransaction);
}
