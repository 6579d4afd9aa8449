import type { Socket } from "node:net";
import type { StartTimer, TickBudget, Timer } from "../../core/index.ts";
import type { DnsCounters } from "./counters.ts";
import { Framer } from "./framing.ts";
import type { Reply, Respond } from "./responder.ts";
import { costOf } from "./work-budget.ts";

/** Per-sandbox limits for DNS over TCP. */
export interface TcpLimits {
  /** At the limit, a new connection evicts the one that has been idle longest. */
  readonly maxConnections: number;
  /** Maximum query size. A larger query closes the connection. */
  readonly maxQueryBytes: number;
  /** Reads pause while a connection's write buffer exceeds this size. */
  readonly maxUnsentBytes: number;
  /** Reads pause while a connection has this many queries pending upstream. */
  readonly maxWaiting: number;
  /** A connection is closed after this long without a complete query (RFC 7766 §6.2.3). */
  readonly idleMs: number;
}

/**
 * Generous enough that well-behaved clients never hit them. They cap a sandbox's memory use at about 64 × 200
 * KiB in this process, plus the same again in the kernel.
 */
export const defaultTcpLimits: TcpLimits = {
  maxConnections: 64,
  maxQueryBytes: 4096,
  maxUnsentBytes: 65_536,
  maxWaiting: 64,
  idleMs: 10_000,
};

/** A sandbox's handle on the pool of connection slots shared by all sandboxes. */
export interface ConnectionSlots {
  /** Acquires a slot. Returns false if none is available to this sandbox. */
  take(): boolean;
  release(): void;
}

export interface TcpInit {
  readonly respond: Respond;
  readonly counters: DnsCounters;
  readonly limits: TcpLimits;
  readonly startTimer: StartTimer;
  readonly slots: ConnectionSlots;
}

export interface TcpConnectionInit extends TcpInit {
  /** Limits the work done per event loop iteration, across all of the sandbox's connections. */
  readonly budget: TickBudget;
  /** Called for each complete query. */
  readonly onQuery: () => void;
}

/**
 * Serves DNS on one TCP connection, with support for pipelining (RFC 7766 §6.2.1.1). The connection closes on
 * client EOF, idle timeout, or an oversized query. The socket must allow half-open connections, so that a
 * client can close its write side and still read responses.
 */
export class TcpConnection {
  readonly #socket: Socket;
  readonly #init: TcpConnectionInit;
  readonly #framer: Framer;
  readonly #timer: Timer;
  #waiting = 0;
  #clientEnded = false;
  #awaitingBudget = false;

  constructor(socket: Socket, init: TcpConnectionInit) {
    this.#socket = socket;
    this.#init = init;
    this.#framer = new Framer(init.limits.maxQueryBytes);
    this.#timer = init.startTimer(init.limits.idleMs, () => this.abort());
    socket.on("data", (chunk: Buffer) => {
      this.#framer.push(chunk);
      this.#pump();
    });
    socket.on("drain", () => this.#pump());
    socket.on("end", () => {
      this.#clientEnded = true;
      this.#pump();
    });
    socket.on("error", () => {}); // "close" follows; a reset only affects the client
    socket.on("close", () => this.#timer.stop());
  }

  /** Whether any query on this connection is pending upstream. */
  get isWaiting(): boolean {
    return this.#waiting > 0;
  }

  /** Closes the connection immediately, discarding unsent responses. */
  abort(): void {
    if (this.#socket.destroyed) return;
    this.#init.counters.connectionsCut++;
    this.#socket.destroy();
  }

  /** Answers buffered queries. Pauses reads under backpressure or when the work budget runs out. */
  #pump(): void {
    if (this.#socket.destroyed) return;
    this.#socket.cork(); // batch the responses to pipelined queries
    const allAnswered = this.#answerAll();
    this.#socket.uncork();
    if (!allAnswered) this.#socket.pause();
    else if (!this.#clientEnded) this.#socket.resume();
    else if (this.#waiting === 0) this.#socket.end();
  }

  /** Returns false if it stopped early because of backpressure or an exhausted work budget. */
  #answerAll(): boolean {
    const { budget, onQuery } = this.#init;
    while (this.#hasCapacity()) {
      if (budget.remaining <= 0) {
        this.#waitForBudget();
        return false;
      }
      const frame = this.#framer.next();
      if (frame === undefined) return true;
      if (frame.kind === "too-long") {
        this.abort();
        return true;
      }
      onQuery();
      this.#timer.refresh();
      this.#answer(frame.message);
    }
    return false;
  }

  #waitForBudget(): void {
    if (this.#awaitingBudget) return;
    this.#awaitingBudget = true;
    this.#init.budget.wait(() => {
      this.#awaitingBudget = false;
      this.#pump();
    });
  }

  #hasCapacity(): boolean {
    const { maxUnsentBytes, maxWaiting } = this.#init.limits;
    return this.#socket.writableLength <= maxUnsentBytes && this.#waiting < maxWaiting;
  }

  #answer(message: Uint8Array): void {
    const reply = this.#init.respond(message, "tcp");
    this.#init.budget.use(costOf(reply));
    if (!(reply instanceof Promise)) {
      this.#send(reply);
      return;
    }
    this.#waiting++;
    void reply.then((late) => {
      this.#waiting--;
      this.#send(late);
      this.#pump();
    });
  }

  #send(reply: Reply): void {
    if (reply === undefined || !this.#socket.writable) return;
    this.#socket.write(Buffer.of(reply.length >> 8, reply.length & 0xff));
    this.#socket.write(reply);
  }
}
