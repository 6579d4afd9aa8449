import type { Random } from "../../../core/index.ts";
import { rcode } from "../protocol.ts";
import type { ServerSlots } from "./socket-slots.ts";
import type { Upstream } from "./upstream.ts";
import { readUpstreamReply, type UpstreamAnswer, type UpstreamReply } from "./upstream-answer.ts";
import { encodeUpstreamQuery, type UpstreamQuestion } from "./upstream-question.ts";
import type { UpstreamServer } from "./upstream-server.ts";

/** Socket callbacks. Never called before the open call returns or after the socket is closed. */
export interface UpstreamSocketEvents {
  /** Called for each complete message. The callback may retain the buffer. */
  readonly message: (message: Uint8Array) => void;
  /** Called when the connection is refused or closed, or the server is unreachable. */
  readonly failed: () => void;
}

/** A socket that has sent a query and is waiting for a response. */
export interface UpstreamSocket {
  close(): void;
}

/** Opens sockets to upstream servers. Tests inject a fake. */
export interface UpstreamSockets {
  /**
   * Sends `query` from a new UDP socket with a fresh source port, in the server's network namespace. Throws
   * on failure, for example if the namespace is gone.
   */
  udp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents): UpstreamSocket;
  /** Like {@link udp}, but over a new TCP connection. */
  tcp(server: UpstreamServer, query: Uint8Array, events: UpstreamSocketEvents): UpstreamSocket;
}

export type ExchangeResult =
  | UpstreamAnswer
  /** The server answered with an error code other than NXDOMAIN. */
  | { readonly kind: "refusal"; readonly rcode: number }
  /** The server could not be reached, or sent a malformed answer. */
  | { readonly kind: "failed" }
  /** The query could not be sent, for example because the namespace is gone or there is no route. */
  | { readonly kind: "not-sent" }
  /** The query was not sent, because the sandbox has too many open sockets. */
  | { readonly kind: "no-socket" };

export interface ExchangeDeps {
  readonly sockets: UpstreamSockets;
  /** Generates query IDs. Must be unpredictable: only the ID and source port prevent spoofing. */
  readonly random: Random;
  /** Returns the time in ms from a monotonic clock. */
  readonly now: () => number;
  /** Limits the number of open sockets, per server and per sandbox. */
  readonly slots: ServerSlots<Upstream>;
}

/**
 * After this many mismatched UDP responses, assume spoofing and retry over TCP. If just as many arrive over
 * TCP, the exchange fails.
 */
const maxStrayMessages = 16;

/**
 * Sends one query to one server over UDP, falling back to TCP if the answer is truncated. Calls `done`
 * exactly once, possibly synchronously from {@link start}, unless {@link close} is called first. There is no
 * timeout, so callers must close it.
 */
export class Exchange {
  readonly #upstream: Upstream;
  readonly #question: UpstreamQuestion;
  readonly #deps: ExchangeDeps;
  readonly #done: (result: ExchangeResult) => void;
  readonly #startedAt: number;
  #edns: boolean;
  #id = 0;
  #transport: "udp" | "tcp" = "udp";
  #socket: UpstreamSocket | undefined;
  #open = false;
  #strays = 0;
  /** Whether EDNS was disabled because the server rejected or ignored an EDNS query. */
  #avoidsEdns: boolean;
  /** The truncated UDP answer, kept as a fallback while retrying over TCP. */
  #truncated: UpstreamAnswer | undefined;

  /** `isRetry` is true if the server did not answer an earlier query. */
  constructor(
    upstream: Upstream,
    question: UpstreamQuestion,
    isRetry: boolean,
    deps: ExchangeDeps,
    done: (result: ExchangeResult) => void,
  ) {
    this.#upstream = upstream;
    this.#question = question;
    this.#deps = deps;
    this.#done = done;
    this.#startedAt = deps.now();
    this.#edns = upstream.wantsEdns(this.#startedAt, isRetry);
    this.#avoidsEdns = isRetry && !this.#edns;
  }

  start(): void {
    if (this.#deps.slots.take(this.#upstream)) {
      this.#open = true;
      this.#send("udp");
      return;
    }
    this.#done({ kind: "no-socket" });
  }

  /** Cancels the exchange without calling `done`. */
  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#socket?.close();
    this.#deps.slots.release(this.#upstream);
  }

  /** Sends the query from a new socket with a new ID. */
  #send(transport: "udp" | "tcp"): void {
    const { sockets, random } = this.#deps;
    this.#socket?.close();
    this.#socket = undefined;
    this.#transport = transport;
    const [high = 0, low = 0] = random.bytes(2);
    this.#id = (high << 8) | low;
    const query = encodeUpstreamQuery(this.#question, this.#id, this.#edns);
    try {
      this.#socket = sockets[transport](this.#upstream.server, query, {
        message: (message) => this.#handleReply(readUpstreamReply(message, this.#question, this.#id)),
        failed: () => this.#fail(),
      });
    } catch {
      // The namespace is gone, there is no route, or we're out of descriptors. The client gets SERVFAIL.
      this.#finish(this.#truncated ?? { kind: "not-sent" });
    }
  }

  #handleReply(reply: UpstreamReply): void {
    switch (reply.kind) {
      case "stray":
        this.#handleStray();
        break;
      case "broken":
        this.#fail();
        break;
      case "refusal":
        this.#handleError(reply.rcode);
        break;
      case "truncated":
        this.#recordAnswer();
        this.#truncated = reply.answer;
        if (this.#transport === "udp") this.#send("tcp");
        else this.#finish(reply.answer);
        break;
      case "answer":
        this.#recordAnswer();
        this.#finish(reply);
        break;
    }
  }

  #handleStray(): void {
    if (++this.#strays < maxStrayMessages) return;
    this.#strays = 0;
    if (this.#transport === "udp") this.#send("tcp");
    else this.#fail();
  }

  /**
   * Handles an error response, retrying without EDNS if that may be the cause. The error may be specific to
   * this name, so it doesn't count against the server's health.
   */
  #handleError(code: number): void {
    const notUnderstood = code === rcode.FORMERR || code === rcode.NOTIMP;
    if (this.#edns && notUnderstood) {
      this.#edns = false; // no EDNS support (RFC 6891 §7)
      this.#avoidsEdns = true;
      this.#send(this.#transport);
      return;
    }
    this.#finish({ kind: "refusal", rcode: code });
  }

  #fail(): void {
    if (this.#truncated !== undefined) {
      this.#finish(this.#truncated); // the server works, but not over TCP
      return;
    }
    this.#upstream.recordFailure();
    this.#finish({ kind: "failed" });
  }

  #recordAnswer(): void {
    if (this.#truncated !== undefined) return; // the truncated answer was counted
    const now = this.#deps.now();
    if (this.#avoidsEdns) this.#upstream.disableEdns(now);
    this.#upstream.recordAnswer(
      now,
      this.#transport === "udp" ? now - this.#startedAt : undefined,
      this.#edns,
    );
  }

  #finish(result: ExchangeResult): void {
    this.close();
    this.#done(result);
  }
}
