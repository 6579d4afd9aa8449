import type { IpAddress } from "../../../core/index.ts";
import { RateLimit } from "../rate-limit.ts";
import { type Stream, socketAddressText } from "../transport/index.ts";
import { type StreamMessage, StreamReader, wireLimits } from "../wire/index.ts";
import { Breaks } from "./breaks.ts";
import type { Refusal } from "./counters.ts";
import type { NodeContext } from "./node-context.ts";
import { type PoolLimits, StreamPool, type UnprovenStream } from "./stream-pool.ts";

/**
 * memberlist allows as many push/pulls (net.go, maxPushPullRequests). One member may need them all, because it opens a stream for each
 * network that it joins.
 */
const memberLimits: PoolLimits = { streams: 128, streamsOfAddress: 128, bytes: 32 << 20 };
/** An outsider has only one honest request, which is to join. */
const outsiderLimits: PoolLimits = { streams: 64, streamsOfAddress: 8, bytes: 2 << 20 };
/** How many streams of outsiders may grow larger than a packet in each second. Decrypting them takes time. */
const largeStreamsPerSecond = 4;
/** How many addresses are remembered for having proved the key. */
const maxProven = 4096;

/**
 * Reads the requests on incoming streams. A stream proves the key only with the last byte of its message. Until then only its address
 * tells a member from an outsider. Outsiders have small limits of their own, so they take nothing from the members.
 */
export class IncomingStreams {
  readonly #context: NodeContext;
  readonly #members = new StreamPool(memberLimits);
  readonly #outsiders = new StreamPool(outsiderLimits);
  readonly #largeStreams: RateLimit;
  readonly #breaks: Breaks;
  /** A member's connections may come from another address than the one that it advertises. */
  readonly #proven = new Set<IpAddress>();

  constructor(context: NodeContext) {
    this.#context = context;
    this.#largeStreams = new RateLimit(context.timers, largeStreamsPerSecond);
    this.#breaks = new Breaks(context.timers);
  }

  /** Calls `answer` with the stream's request, or closes the stream. */
  read(stream: Stream, answer: (message: StreamMessage) => void): void {
    const { counters, timers, profile, peerLog, hooks } = this.#context;
    const { address } = stream.remote;
    const pool = this.#isOutsider(address) ? this.#outsiders : this.#members;
    const reader = new StreamReader(this.#context.keyring);
    let isOver = false;
    let received = 0;
    const finish = () => {
      isOver = true;
      pool.remove(unproven);
      cancelTimeout();
    };
    const close = () => {
      if (isOver) return;
      finish();
      stream.destroy();
    };
    const refuse = (why: Refusal, detail: string) => {
      // A connection without a byte may only ask whether this host answers, which deserves no warning.
      if (received === 0) counters.refused[why]++;
      else peerLog.refuse("a gossip stream", socketAddressText(stream.remote), why, detail);
      close();
    };
    const evict = (limit: string) => refuse("tooManyRequests", `more than ${limit}`);
    const data = (chunk: Uint8Array) => {
      if (isOver) return;
      const becomesLarge = received <= wireLimits.packet && received + chunk.length > wireLimits.packet;
      counters.bytesReceived += chunk.length;
      received += chunk.length;
      if (becomesLarge && pool === this.#outsiders && !this.#largeStreams.take())
        return evict(`${largeStreamsPerSecond} large streams of outsiders in a second`);
      pool.grow(unproven, chunk.length);
      const copy = Buffer.from(chunk); // the chunk is valid only during this call
      this.#breaks.run(() => take(copy));
    };
    const take = (chunk: Uint8Array) => {
      if (isOver) return;
      if (hooks.hasTimeFor?.(address) === false) return evict("its address's share of this node's time");
      const began = timers.monotonic();
      const progress = reader.push(chunk);
      if (progress.kind === "refused") refuse(progress.why, progress.detail);
      if (progress.kind === "message") {
        finish();
        this.#remember(address);
        answer(progress.message);
      }
      if (progress.kind === "message" || (progress.kind === "refused" && progress.why === "malformed"))
        hooks.spent?.(address, timers.monotonic() - began);
    };
    const unproven: UnprovenStream = { address, evict };
    const cancelTimeout = timers.after(profile.tcpTimeout, close);
    stream.listen({ data, closed: () => this.#breaks.run(close) });
    pool.add(unproven);
  }

  /** Where no key is needed, everybody may be a member. */
  #isOutsider(address: IpAddress): boolean {
    if (this.#context.keyring === undefined || this.#proven.has(address)) return false;
    for (const member of this.#context.table.all()) if (member.address === address) return false;
    return true;
  }

  #remember(address: IpAddress): void {
    if (this.#proven.size >= maxProven) this.#proven.clear();
    this.#proven.add(address);
  }
}
