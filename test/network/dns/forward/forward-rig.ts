import { type Id, systemRandom } from "../../../../src/core/index.ts";
import {
  defaultForwardLimits,
  Forwarder,
  type ForwardLimits,
} from "../../../../src/network/dns/forward/forwarder.ts";
import type { NameFilter } from "../../../../src/network/dns/name-filter.ts";
import { ManualTimers } from "../manual-timers.ts";
import { decodeResponse, idOf, queryFor } from "../samples.ts";
import { ManualSockets, servers } from "./manual-sockets.ts";
import { toQuery } from "./upstream-samples.ts";

/** The default sandbox ID used by {@link ForwardRig}. */
export const sandbox = idOf(101);

/** A forwarder with sockets and timers that the test controls. */
export class ForwardRig {
  readonly sockets = new ManualSockets();
  readonly timers = new ManualTimers();
  readonly filters = new Map<Id, NameFilter>();
  readonly forwarder: Forwarder;

  /** `addresses` are the upstream servers for {@link sandbox}. */
  constructor(addresses: readonly string[], limits: Partial<ForwardLimits> = {}) {
    this.forwarder = new Forwarder({
      sockets: this.sockets,
      random: systemRandom,
      now: this.timers.now,
      startTimer: this.timers.start,
      limits: { ...defaultForwardLimits, ...limits },
      filterOf: (id) => this.filters.get(id),
    });
    this.forwarder.set(sandbox, { servers: servers(...addresses) });
  }

  /** Forwards a query on behalf of a sandbox and returns the raw response. */
  async raw(query: Uint8Array, transport: "udp" | "tcp" = "udp", sandboxId: Id = sandbox) {
    return this.forwarder.upstreamsOf(sandboxId)?.({ query: toQuery(query), transport });
  }

  /** Forwards a query on behalf of a sandbox and returns the decoded response. */
  async ask(
    query: Uint8Array = queryFor("www.example.org"),
    transport: "udp" | "tcp" = "udp",
    sandboxId: Id = sandbox,
  ) {
    return decodeResponse(await this.raw(query, transport, sandboxId));
  }
}
