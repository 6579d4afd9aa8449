import {
  ackError,
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_DUMP_INTR,
  NLMSG_DONE,
  NLMSG_ERROR,
  readAck,
  readDumpEnd,
} from "./message.ts";

/** Collects the replies to a dump request. */
export class Dump<T> {
  readonly #request: NetlinkRequest;
  readonly #decode: (message: NetlinkMessage) => T | undefined;
  readonly #results: T[] = [];
  #failure: { readonly error: unknown } | undefined;
  ended = false;
  /** False if the kernel state changed mid-dump or messages were lost, so the dump must be retried. */
  consistent = true;

  constructor(request: NetlinkRequest, decode: (message: NetlinkMessage) => T | undefined) {
    this.#request = request;
    this.#decode = decode;
  }

  take(message: NetlinkMessage): void {
    if ((message.flags & NLM_F_DUMP_INTR) !== 0) this.consistent = false;
    if (message.type === NLMSG_DONE || message.type === NLMSG_ERROR) {
      this.ended = true;
      const end = message.type === NLMSG_DONE ? readDumpEnd(message) : readAck(message);
      const outcome = ackError(this.#request, end);
      if (outcome?.errnoName === "EINTR" || outcome?.errnoName === "EAGAIN") this.consistent = false;
      else if (outcome !== undefined) this.#failure ??= { error: outcome };
      return;
    }
    try {
      const value = this.#failure === undefined ? this.#decode(message) : undefined;
      if (value !== undefined) this.#results.push(value);
    } catch (error) {
      this.#failure = { error };
    }
  }

  /**
   * Returns the decoded messages, or undefined if the dump was inconsistent. Throws KernelError if the kernel
   * rejected the dump, and rethrows any error from `decode`.
   */
  result(): T[] | undefined {
    if (this.#failure !== undefined) throw this.#failure.error;
    return this.consistent ? this.#results : undefined;
  }
}
