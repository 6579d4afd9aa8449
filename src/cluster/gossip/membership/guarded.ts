import { messageOf } from "../../../core/index.ts";
import type { ClusterDelegate } from "../cluster.ts";
import type { GossipLog, Timers } from "../environment.ts";
import { RateLimit } from "../rate-limit.ts";
import { MalformedMessage } from "../wire/index.ts";
import type { GossipCounters } from "./counters.ts";
import type { MembershipHooks } from "./membership-init.ts";

const nothing: Uint8Array = new Uint8Array(0);

/** Limit of logged exceptions per second. Messages of other nodes may cause them. */
const warningsPerSecond = 10;

/** Calls the delegate and the hooks. Logs and counts their exceptions, so that they do not stop membership. */
export class Guard {
  readonly #log: GossipLog;
  readonly #counters: GossipCounters;
  readonly #warnings: RateLimit;

  constructor(log: GossipLog, counters: GossipCounters, timers: Timers) {
    this.#log = log;
    this.#counters = counters;
    this.#warnings = new RateLimit(timers, warningsPerSecond);
  }

  call<T>(what: string, work: () => T, otherwise: T): T {
    try {
      return work();
    } catch (error) {
      // Data that cannot be read is the fault of its sender. The caller drops and counts it.
      if (what === "received" && error instanceof MalformedMessage) throw error;
      this.#counters.delegateFailures++;
      if (this.#warnings.take())
        this.#log.warn("the layer above gossip failed", { what, error: messageOf(error) });
      return otherwise;
    }
  }
}

/** Wraps `delegate` so that its exceptions are caught. Without a delegate, returns one that does nothing. */
export function guardedDelegate(delegate: ClusterDelegate | undefined, guard: Guard): ClusterDelegate {
  if (delegate === undefined) return silent;
  return {
    meta: (limit) => guard.call("meta", () => delegate.meta(limit), nothing),
    received: (bytes) => guard.call("received", () => delegate.received(bytes), undefined),
    broadcasts: (overhead, limit) => guard.call("broadcasts", () => delegate.broadcasts(overhead, limit), []),
    localState: (join) => guard.call("localState", () => delegate.localState(join), nothing),
    mergeState: (bytes, join) => guard.call("mergeState", () => delegate.mergeState(bytes, join), undefined),
    joined: (member) => guard.call("joined", () => delegate.joined(member), undefined),
    gone: (member) => guard.call("gone", () => delegate.gone(member), undefined),
    updated: (member) => guard.call("updated", () => delegate.updated(member), undefined),
  };
}

const silent: ClusterDelegate = {
  meta: () => nothing,
  received: () => {},
  broadcasts: () => [],
  localState: () => nothing,
  mergeState: () => {},
  joined: () => {},
  gone: () => {},
  updated: () => {},
};

/** Wraps `hooks` so that their exceptions are caught. A `refuseAlive` that throws refuses nothing. */
export function guardedHooks(hooks: MembershipHooks, guard: Guard): MembershipHooks {
  const { refuseAlive, hasTimeFor, spent } = hooks;
  return {
    ...(refuseAlive && { refuseAlive: (m) => guard.call("refuseAlive", () => refuseAlive(m), undefined) }),
    ...(hasTimeFor && { hasTimeFor: (a) => guard.call("hasTimeFor", () => hasTimeFor(a), true) }),
    ...(spent && { spent: (a, ms) => guard.call("spent", () => spent(a, ms), undefined) }),
  };
}
