import { WeftError } from "../../../core/index.ts";
import { errnoName, isKernelError, KernelError } from "../kernel-error.ts";
import { inNetnsAt } from "../netns.ts";
import * as sys from "../syscalls.ts";
import { Dump } from "./dump.ts";
import { connectToKernel, discardAll } from "./listen.ts";
import {
  ackError,
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_ACK,
  NLM_F_DUMP,
  NLM_F_REQUEST,
  NLMSG_ERROR,
  readAck,
  readMessages,
  writeMessage,
} from "./message.ts";
import { Writer } from "./wire.ts";

/** Netlink families from include/uapi/linux/netlink.h. */
export const NETLINK_ROUTE = 0;
export const NETLINK_XFRM = 6;
export const NETLINK_NETFILTER = 12;
export const NETLINK_GENERIC = 16;

const SOL_NETLINK = 270;
const NETLINK_CAP_ACK = 10;
const NETLINK_EXT_ACK = 11;
const NETLINK_GET_STRICT_CHK = 12;

/** Read buffer size in bytes. Dump datagrams are at most 32 KiB, unless a single message is larger. */
const receiveSize = 256 * 1024;
/** Socket receive buffer size. Large enough for an error reply to every request in a batch. */
const receiveBufferBytes = 4 * 1024 * 1024;
/** Socket send buffer size. Must fit a large nftables batch, which is sent as a single datagram. */
const sendBufferBytes = 64 * 1024 * 1024;
/** The kernel replies synchronously during the send, so hitting this timeout means the reply was lost. */
const replyTimeoutMs = 5000;
/** Maximum attempts to get a consistent dump while the kernel state is changing. */
const dumpAttempts = 50;

// Errno values from include/uapi/asm-generic/errno-base.h and errno.h.
const EINTR = 4;
const EMSGSIZE = 90;
const ETIMEDOUT = 110;

// Shared by all sockets on a thread, which is safe because messages are decoded before the next read.
const receiveBuffer = Buffer.allocUnsafe(receiveSize);

interface Exchange {
  readonly requests: readonly NetlinkRequest[];
  /** Index of the request whose ACK ends the exchange. */
  readonly acknowledged: number;
  /** Whether the requests are all-or-nothing, as in an nftables batch. */
  readonly atomic: boolean;
}

/** The result of one request: undefined on success. */
export type RequestResult = KernelError | undefined;

/** A netlink socket for sequential requests and dumps, bound to the namespace it was opened in. */
export class NetlinkSocket {
  readonly #fd: number;
  readonly #writer = new Writer();
  #sequence = 0;
  #tail: Promise<unknown> = Promise.resolve();
  /** Number of async requests in progress. Sync requests are rejected while this is nonzero. */
  #pending = 0;
  #closed = false;

  private constructor(fd: number) {
    this.#fd = fd;
  }

  /**
   * Wraps a descriptor opened elsewhere, such as in another process, and takes ownership of it. It must be a
   * fully configured netlink socket, although tests may pass any datagram socket.
   */
  static adopt(fd: number, timeoutMs: number = replyTimeoutMs): NetlinkSocket {
    sys.setReceiveTimeout(fd, timeoutMs);
    return new NetlinkSocket(fd);
  }

  /** Opens a netlink socket in the calling thread's network namespace. Throws KernelError. */
  static open(family: number): NetlinkSocket {
    const fd = sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, family);
    try {
      sys.setsockopt(fd, SOL_NETLINK, NETLINK_EXT_ACK, 1);
      sys.setsockopt(fd, SOL_NETLINK, NETLINK_CAP_ACK, 1);
      if (family === NETLINK_ROUTE) sys.setsockopt(fd, SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1);
      sys.setBufferSize(fd, "receive", receiveBufferBytes);
      sys.setBufferSize(fd, "send", sendBufferBytes);
      connectToKernel(fd);
      return NetlinkSocket.adopt(fd);
    } catch (error) {
      sys.close(fd);
      throw error;
    }
  }

  /** Like {@link open}, but in the network namespace at `path`. */
  static openAt(path: string, family: number): NetlinkSocket {
    return inNetnsAt(path, () => NetlinkSocket.open(family));
  }

  /**
   * Sends `requests` in one datagram and returns their results in order. The kernel keeps processing requests
   * after one fails.
   *
   * Throws KernelError only for transport failures: ENOBUFS if the errors overflow the receive buffer, or
   * ETIMEDOUT if there is no reply. Throws INTERNAL if an async request is in progress.
   */
  request(requests: readonly NetlinkRequest[]): RequestResult[] {
    return this.#exchange({ requests, acknowledged: requests.length - 1, atomic: false });
  }

  /**
   * Sends an atomic nfnetlink transaction. `requests` must start with NFNL_MSG_BATCH_BEGIN and end with
   * NFNL_MSG_BATCH_END. A failed commit is reported as the result of the first request. Throws the same
   * errors as {@link request}.
   */
  batch(requests: readonly NetlinkRequest[]): RequestResult[] {
    // Kernels before 6.10 don't ACK NFNL_MSG_BATCH_END, so request the ACK on the preceding message.
    return this.#exchange({ requests, acknowledged: requests.length - 2, atomic: true });
  }

  /** Like {@link request}, but sends from another thread. Use it for requests that block in the kernel. */
  requestAsync(requests: readonly NetlinkRequest[]): Promise<RequestResult[]> {
    return this.#enqueue(async () => {
      const [head] = requests;
      if (head === undefined) return [];
      const exchange = { requests, acknowledged: requests.length - 1, atomic: false };
      const first = this.#write(exchange);
      await this.#sendAsync(head);
      return this.#outcomes(exchange, first);
    });
  }

  /** Sends one request. Throws KernelError if it fails. */
  execute(request: NetlinkRequest): void {
    const [outcome] = this.request([request]);
    if (outcome !== undefined) throw outcome;
  }

  /**
   * Runs a dump and returns the decoded messages, skipping those that decode to undefined. Retries if the
   * kernel flags the dump as inconsistent (NLM_F_DUMP_INTR), the receive buffer overflows, or `isComplete`
   * returns false. Throws KernelError if the kernel rejects the request or the retries run out.
   */
  dump<T>(
    request: NetlinkRequest,
    decode: (message: NetlinkMessage) => T | undefined,
    isComplete: (results: readonly T[]) => boolean = () => true,
  ): T[] {
    this.#requireIdle(request);
    for (let attempt = 0; attempt < dumpAttempts; attempt++) {
      const sequence = this.#writeDump(request);
      sys.send(this.#fd, this.#writer.finish(), request.call, request.object);
      const results = this.#readDump(request, sequence, decode);
      if (results !== undefined && isComplete(results)) return results;
    }
    throw dumpInterrupted(request);
  }

  /**
   * Like {@link dump}, but stops reading once it has more than `limit` results. Use it when an untrusted
   * party controls the size of the dump. The socket can't be reused afterward.
   */
  partialDump<T>(request: NetlinkRequest, decode: (message: NetlinkMessage) => T, limit: number): T[] {
    const sequence = this.#writeDump(request);
    sys.send(this.#fd, this.#writer.finish(), request.call, request.object);
    const results: T[] = [];
    const dump = new Dump(request, (message) => results.push(decode(message)));
    while (!dump.ended && results.length <= limit)
      for (const message of this.#receive(request)) if (message.sequence === sequence) dump.take(message);
    dump.result(); // throws if the dump failed
    return results;
  }

  /**
   * Like {@link dump}, but starts the dump on another thread. When only a few entries in a large table match,
   * the entire scan happens on that thread.
   */
  dumpAsync<T>(request: NetlinkRequest, decode: (message: NetlinkMessage) => T | undefined): Promise<T[]> {
    return this.#enqueue(async () => {
      for (let attempt = 0; attempt < dumpAttempts; attempt++) {
        const sequence = this.#writeDump(request);
        await this.#sendAsync(request);
        const results = this.#readDump(request, sequence, decode);
        if (results !== undefined) return results;
      }
      throw dumpInterrupted(request);
    });
  }

  /** Fetches one object. Returns undefined for the errnos in `absent`; throws KernelError for others. */
  get<T>(
    request: NetlinkRequest,
    decode: (message: NetlinkMessage) => T,
    absent: readonly string[],
  ): T | undefined {
    this.#requireIdle(request);
    const first = this.#write({ requests: [request], acknowledged: 0, atomic: false });
    sys.send(this.#fd, this.#writer.finish(), request.call, request.object);
    let result: T | undefined;
    for (;;) {
      for (const message of this.#receiveReply(request)) {
        if (message.sequence !== first) continue;
        if (message.type !== NLMSG_ERROR) {
          result = decode(message);
          continue;
        }
        const ack = readAck(message);
        // A missing object is common, so return without the cost of creating an Error and stack trace.
        if (ack.errno === 0 || absent.includes(errnoName(ack.errno))) return result;
        throw ackError(request, ack);
      }
    }
  }

  /** Closes the socket. Idempotent. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    sys.close(this.#fd);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Like {@link close}, but runs on another thread. Use it when closing may block in the kernel. */
  async closeAsync(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await sys.closeAsync(this.#fd);
  }

  /** Queues `work` behind earlier async requests. Synchronous requests are rejected until it finishes. */
  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    this.#pending++;
    const result = this.#tail.then(work).finally(() => this.#pending--);
    this.#tail = result.catch(() => {}); // the caller gets the error through `result`
    return result;
  }

  /** Sends the buffered messages from another thread. */
  async #sendAsync({ call, object }: NetlinkRequest): Promise<void> {
    const datagram = Buffer.from(this.#writer.finish()); // the writer may be reused before the send ends
    await sys.sendAsync(this.#fd, datagram, call, object);
  }

  #exchange(exchange: Exchange): RequestResult[] {
    const [head] = exchange.requests;
    if (head === undefined) return [];
    this.#requireIdle(head);
    const first = this.#write(exchange);
    try {
      sys.send(this.#fd, this.#writer.finish(), head.call, head.object);
    } catch (error) {
      throw isKernelError(error, "EMSGSIZE") ? exceedsSendBuffer(head, this.#writer.length) : error;
    }
    return this.#outcomes(exchange, first);
  }

  /** Throws INTERNAL if an async request is in progress, since a new request would consume its reply. */
  #requireIdle({ call, object }: NetlinkRequest): void {
    if (this.#pending > 0)
      throw new WeftError("INTERNAL", `${call} ${object}: the socket is busy with a slow request`);
  }

  /** Serializes the requests, only one of which asks for an ACK. Returns the first sequence number. */
  #write({ requests, acknowledged }: Exchange): number {
    this.#writer.length = 0;
    const first = this.#sequence + 1;
    for (const [i, request] of requests.entries()) {
      const ack = i === acknowledged ? NLM_F_ACK : 0;
      writeMessage(this.#writer, request, NLM_F_REQUEST | ack, first + i);
    }
    this.#sequence += requests.length;
    return first;
  }

  /** Collects the result of each request, reading replies until the final ACK arrives. */
  #outcomes({ requests, acknowledged, atomic }: Exchange, first: number): RequestResult[] {
    const outcomes = new Array<RequestResult>(requests.length).fill(undefined);
    const [head] = requests;
    if (head === undefined) return outcomes;
    for (;;) {
      for (const message of this.#receiveReply(head)) {
        const index = message.sequence - first;
        const request = requests[index];
        if (message.type !== NLMSG_ERROR || request === undefined) continue;
        outcomes[index] ??= ackError(request, readAck(message));
        // The kernel reports a failed commit against the batch's first message, and may send nothing more.
        if (index === acknowledged || (atomic && index === 0)) return outcomes;
      }
    }
  }

  /** Writes a dump request and returns its sequence number. */
  #writeDump(request: NetlinkRequest): number {
    const sequence = ++this.#sequence;
    this.#writer.length = 0;
    writeMessage(this.#writer, request, NLM_F_REQUEST | NLM_F_DUMP, sequence);
    return sequence;
  }

  /**
   * Reads the replies to a dump request, returning undefined if the dump is inconsistent. Always reads to the
   * end, because the kernel allows only one dump at a time per socket.
   */
  #readDump<T>(
    request: NetlinkRequest,
    sequence: number,
    decode: (message: NetlinkMessage) => T | undefined,
  ): T[] | undefined {
    const dump = new Dump(request, decode);
    while (!dump.ended) {
      try {
        for (const message of this.#receive(request)) if (message.sequence === sequence) dump.take(message);
      } catch (error) {
        if (!isKernelError(error, "ENOBUFS")) throw error;
        dump.consistent = false;
      }
    }
    return dump.result();
  }

  /** Receives a datagram. On ENOBUFS, drains the socket so that the kernel resumes delivery, then throws. */
  #receiveReply(request: NetlinkRequest): Iterable<NetlinkMessage> {
    try {
      return this.#receive(request);
    } catch (error) {
      if (isKernelError(error, "ENOBUFS")) discardAll(this.#fd);
      throw error;
    }
  }

  #receive(request: NetlinkRequest): Iterable<NetlinkMessage> {
    const { call, object } = request;
    for (;;) {
      try {
        const length = sys.recv(this.#fd, receiveBuffer, sys.MSG_TRUNC, `${call} ${object}`);
        if (length <= receiveBuffer.length) return readMessages(receiveBuffer.subarray(0, length));
        throw new KernelError({ errno: EMSGSIZE, call, object: `${object}: ${length}-byte response` });
      } catch (error) {
        // Retry manually, since the kernel doesn't restart interrupted reads on sockets with a timeout.
        if (isKernelError(error, "EINTR")) continue;
        if (isKernelError(error, "EAGAIN"))
          throw new KernelError({ errno: ETIMEDOUT, call, object: `${object}: no response` });
        throw error;
      }
    }
  }
}

/** An nftables transaction must fit in one datagram. Splitting it would expose a partial firewall. */
function exceedsSendBuffer({ call, object }: NetlinkRequest, bytes: number): KernelError {
  const words = `${bytes} bytes exceed the socket's send buffer. If weft runs in an unprivileged container, run sysctl -w net.core.wmem_max=${sendBufferBytes} on its host and restart weft`;
  return new KernelError({ errno: EMSGSIZE, call, object, words });
}

function dumpInterrupted({ call, object }: NetlinkRequest): KernelError {
  return new KernelError({
    errno: EINTR,
    call,
    object: `${object}: changed during each of ${dumpAttempts} dumps`,
  });
}
