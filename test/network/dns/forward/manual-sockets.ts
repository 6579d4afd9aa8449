import type { UpstreamSocketEvents, UpstreamSockets } from "../../../../src/network/dns/forward/exchange.ts";
import type { UpstreamServer } from "../../../../src/network/dns/index.ts";
import { addresses } from "../samples.ts";
import { type ResponseParts, responseTo } from "./upstream-samples.ts";

/** A captured upstream query that the test can respond to. */
export class SentQuery {
  readonly server: string;
  readonly transport: "udp" | "tcp";
  readonly query: Uint8Array;
  readonly #events: UpstreamSocketEvents;
  closed = false;

  constructor(server: string, transport: "udp" | "tcp", query: Uint8Array, events: UpstreamSocketEvents) {
    this.server = server;
    this.transport = transport;
    this.query = query;
    this.#events = events;
  }

  /** Delivers an arbitrary message on the query's socket. */
  deliver(message: Uint8Array): void {
    if (!this.closed) this.#events.message(message);
  }

  answer(parts: ResponseParts = {}): void {
    this.deliver(responseTo(this.query, parts));
  }

  /** Simulates a socket error. */
  fail(): void {
    if (!this.closed) this.#events.failed();
  }
}

/** Fake upstream sockets driven by the test. */
export class ManualSockets implements UpstreamSockets {
  /** All queries, in the order they were sent. */
  readonly sent: SentQuery[] = [];
  /** Opening a socket to these servers throws ENETUNREACH. */
  readonly unreachable = new Set<string>();

  get open(): number {
    return this.sent.filter(({ closed }) => !closed).length;
  }

  get last(): SentQuery {
    const last = this.sent.at(-1);
    if (last === undefined) throw new Error("nothing was sent");
    return last;
  }

  /** All queries, formatted like "10.0.0.1 udp". */
  get log(): readonly string[] {
    return this.sent.map(({ server, transport }) => `${server} ${transport}`);
  }

  udp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents) {
    return this.#send(server, "udp", query, events);
  }

  tcp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents) {
    return this.#send(server, "tcp", query, events);
  }

  #send(server: UpstreamServer, transport: "udp" | "tcp", query: Uint8Array, events: UpstreamSocketEvents) {
    if (this.unreachable.has(server.address)) throw new Error("ENETUNREACH");
    const sent = new SentQuery(server.address, transport, Buffer.from(query), events);
    this.sent.push(sent);
    return {
      close: () => {
        sent.closed = true;
      },
    };
  }
}

/** Builds upstream servers for these addresses, all in one network namespace. */
export function servers(...texts: readonly string[]): readonly UpstreamServer[] {
  return addresses(...texts).map((address) => ({ address, netns: "/host" }));
}
