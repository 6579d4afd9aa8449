import { WeftError } from "../../core/index.ts";
import { errnoName, isKernelError, KernelError } from "../kernel-error.ts";
import * as sys from "../syscalls.ts";
import { Dump } from "./dump.ts";
import { connectToKernel, discardAll } from "./listen.ts";
import {
  type NetlinkMessage,
  type NetlinkRequest,
  NLM_F_ACK,
  NLM_F_DUMP,
  NLM_F_REQUEST,
  NLMSG_ERROR,
  readAcknowledgement,
  readMessages,
  refusal,
  writeMessage,
} from "./message.ts";
import { Writer } from "./wire.ts";

/** Netlink families, include/uapi/linux/netlink.h. */
export const NETLINK_ROUTE = 0;
export const NETLINK_XFRM = 6;
export const NETLINK_NETFILTER = 12;
export const NETLINK_GENERIC = 16;

const SOL_NETLINK = 270;
const NETLINK_CAP_ACK = 10;
const NETLINK_EXT_ACK = 11;
const NETLINK_GET_STRICT_CHK = 12;

/**
 * Size of the buffer for received datagrams, bytes. The kernel sends dumps in datagrams of at most 32 KiB. A single
 * larger message has a datagram of its own size.
 */
const receiveSize = 256 * 1024;
/**
 * Size of the kernel's receive buffer, bytes. It holds the errors of a whole batch. Each error is short, because
 * NETLINK_CAP_ACK makes the kernel omit the request's body.
 */
const receiveBufferBytes = 4 * 1024 * 1024;
/** Size of the kernel's send buffer, bytes. It holds a large nftables batch, which is a single datagram. */
const sendBufferBytes = 64 * 1024 * 1024;
/**
 * Maximum time to wait for an answer, ms. The kernel handles a request while it is being sent, so the answer is ready
 * when the send returns. If none comes within this time, the answer was lost.
 */
const answerTimeoutMs = 5000;
/** Maximum number of attempts at a dump. An attempt fails when the kernel's data changes during the dump. */
const dumpAttempts = 50;

// Error numbers of include/uapi/asm-generic/errno-base.h and errno.h.
const EINTR = 4;
const EMSGSIZE = 90;
const ETIMEDOUT = 110;

// All sockets of a thread share this buffer. Each message is decoded before the next receive.
const receiveBuffer = Buffer.allocUnsafe(receiveSize);

interface Exchange {
  readonly requests: readonly NetlinkRequest[];
  /** Index of the request whose acknowledgement ends the exchange. */
  readonly acknowledged: number;
  /** The kernel carries out all requests or none, as in an nftables batch. */
  readonly atomic: boolean;
}

/** The outcome of one request: undefined when the kernel accepted it. */
export type RequestOutcome = KernelError | undefined;

/**
 * A netlink socket for requests and dumps. It always belongs to the network namespace in which the thread opened it.
 * Requests on one socket run one after the other.
 */
export class NetlinkSocket {
  readonly #fd: number;
  readonly #writer = new Writer();
  #sequence = 0;
  #tail: Promise<unknown> = Promise.resolve();
  /** Number of slow requests that wait or run. Any other receive would take their answers. */
  #slow = 0;
  #closed = false;

  private constructor(fd: number) {
    this.#fd = fd;
  }

  /**
   * Takes over a descriptor that was opened elsewhere, for instance by another process. The descriptor must be a
   * netlink socket with all options set; tests may use any datagram socket. `answerTimeout` is in ms. {@link close}
   * closes the descriptor.
   */
  static adopt(fd: number, answerTimeout: number = answerTimeoutMs): NetlinkSocket {
    sys.setReceiveTimeout(fd, answerTimeout);
    return new NetlinkSocket(fd);
  }

  /** Opens a socket of netlink family `family` in the calling thread's network namespace. Throws KernelError. */
  static open(family: number): NetlinkSocket {
    const fd = sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, family);
    try {
      sys.setsockopt(fd, SOL_NETLINK, NETLINK_EXT_ACK, 1);
      sys.setsockopt(fd, SOL_NETLINK, NETLINK_CAP_ACK, 1);
      if (family === NETLINK_ROUTE) sys.setsockopt(fd, SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1);
      sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_RCVBUFFORCE, receiveBufferBytes);
      sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_SNDBUFFORCE, sendBufferBytes);
      connectToKernel(fd);
      return NetlinkSocket.adopt(fd);
    } catch (error) {
      sys.close(fd);
      throw error;
    }
  }

  /**
   * Sends `requests` in one datagram and returns their outcomes in the same order. The kernel carries out the later
   * requests even if it refuses an earlier one.
   *
   * Throws KernelError only when sending or receiving fails: ENOBUFS when the receive buffer cannot hold all errors,
   * ETIMEDOUT when no answer comes. Throws INTERNAL while a slow request uses this socket.
   */
  request(requests: readonly NetlinkRequest[]): RequestOutcome[] {
    return this.#exchange({ requests, acknowledged: requests.length - 1, atomic: false });
  }

  /**
   * Sends an nfnetlink transaction. `requests` begins with NFNL_MSG_BATCH_BEGIN and ends with NFNL_MSG_BATCH_END. If
   * the kernel refuses one request, it carries out none. If it refuses the commit, the error is the outcome of the
   * first request. Throws like {@link request}.
   */
  batch(requests: readonly NetlinkRequest[]): RequestOutcome[] {
    // Kernels before 6.10 do not acknowledge NFNL_MSG_BATCH_END. So the last request before it asks for the
    // acknowledgement.
    return this.#exchange({ requests, acknowledged: requests.length - 2, atomic: true });
  }

  /**
   * Like {@link request}, but the kernel does its work on another thread. For requests during which the kernel sleeps.
   */
  requestSlow(requests: readonly NetlinkRequest[]): Promise<RequestOutcome[]> {
    return this.#slowly(async () => {
      const [head] = requests;
      if (head === undefined) return [];
      const exchange = { requests, acknowledged: requests.length - 1, atomic: false };
      const first = this.#write(exchange);
      await this.#sendSlow(head);
      return this.#outcomes(exchange, first);
    });
  }

  /** Sends one request. Throws KernelError when the kernel refuses it. */
  execute(request: NetlinkRequest): void {
    const [outcome] = this.request([request]);
    if (outcome !== undefined) throw outcome;
  }

  /**
   * Requests a dump and returns the results of `decode` that are not undefined. Repeats the dump when the kernel marks
   * it as inconsistent (NLM_F_DUMP_INTR), when the receive buffer overflows, or when `isWhole` finds something missing.
   * Throws KernelError when the kernel refuses the dump or when no attempt is consistent.
   */
  dump<T>(
    request: NetlinkRequest,
    decode: (message: NetlinkMessage) => T | undefined,
    isWhole: (results: readonly T[]) => boolean = () => true,
  ): T[] {
    this.#requireIdle(request);
    for (let attempt = 0; attempt < dumpAttempts; attempt++) {
      const sequence = this.#writeDump(request);
      sys.send(this.#fd, this.#writer.finish(), request.call, request.object);
      const results = this.#dumped(request, sequence, decode);
      if (results !== undefined && isWhole(results)) return results;
    }
    throw changedMeanwhile(request);
  }

  /**
   * Like {@link dump}, but stops reading when it has more than `most` results. Use it if somebody else decides how long the dump is.
   * The socket is of no further use.
   */
  beginDump<T>(request: NetlinkRequest, decode: (message: NetlinkMessage) => T, most: number): T[] {
    const sequence = this.#writeDump(request);
    sys.send(this.#fd, this.#writer.finish(), request.call, request.object);
    const results: T[] = [];
    const dump = new Dump(request, (message) => results.push(decode(message)));
    while (!dump.ended && results.length <= most)
      for (const message of this.#receive(request)) if (message.sequence === sequence) dump.take(message);
    dump.outcome(); // throws the kernel's refusal
    return results;
  }

  /**
   * Like {@link dump}, but the kernel begins the dump on another thread. Use it to find a few objects in a large table:
   * the kernel then searches the whole table on that thread.
   */
  dumpSlow<T>(request: NetlinkRequest, decode: (message: NetlinkMessage) => T | undefined): Promise<T[]> {
    return this.#slowly(async () => {
      for (let attempt = 0; attempt < dumpAttempts; attempt++) {
        const sequence = this.#writeDump(request);
        await this.#sendSlow(request);
        const results = this.#dumped(request, sequence, decode);
        if (results !== undefined) return results;
      }
      throw changedMeanwhile(request);
    });
  }

  /**
   * Requests one object. Returns undefined when the kernel answers with one of the errno names in `absent`. Throws
   * KernelError for other refusals.
   */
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
      for (const message of this.#receiveAnswer(request)) {
        if (message.sequence !== first) continue;
        if (message.type !== NLMSG_ERROR) {
          result = decode(message);
          continue;
        }
        const answer = readAcknowledgement(message);
        // A missing object is a normal answer. Creating an error with its stack trace would be wasted work.
        if (answer.errno === 0 || absent.includes(errnoName(answer.errno))) return result;
        throw refusal(request, answer);
      }
    }
  }

  /** Closes the socket. Further calls have no effect. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    sys.close(this.#fd);
  }

  /** Like {@link close}, but on another thread. For sockets whose closing makes the kernel sleep. */
  async closeSlowly(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await sys.closeSlowly(this.#fd);
  }

  /** Runs `work` after all earlier slow requests. Until it ends, other requests on this socket are refused. */
  #slowly<T>(work: () => Promise<T>): Promise<T> {
    this.#slow++;
    const result = this.#tail.then(work).finally(() => this.#slow--);
    this.#tail = result.catch(() => {}); // the caller gets the error through `result`
    return result;
  }

  /** Sends the written messages on another thread. */
  async #sendSlow({ call, object }: NetlinkRequest): Promise<void> {
    const datagram = Buffer.from(this.#writer.finish()); // the writer may be reused before the send ends
    await sys.sendAsync(this.#fd, datagram, call, object);
  }

  #exchange(exchange: Exchange): RequestOutcome[] {
    const [head] = exchange.requests;
    if (head === undefined) return [];
    this.#requireIdle(head);
    const first = this.#write(exchange);
    sys.send(this.#fd, this.#writer.finish(), head.call, head.object);
    return this.#outcomes(exchange, first);
  }

  /** Throws INTERNAL while a slow request runs, because another request would receive its answer. */
  #requireIdle({ call, object }: NetlinkRequest): void {
    if (this.#slow > 0)
      throw new WeftError("INTERNAL", `${call} ${object}: the socket is busy with a slow request`);
  }

  /**
   * Writes the messages. Only the message with index `acknowledged` requests an acknowledgement. Returns the sequence
   * number of the first message.
   */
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

  /**
   * Receives until the kernel has answered the request with index `acknowledged`. Errors of earlier requests arrive
   * before that.
   */
  #outcomes({ requests, acknowledged, atomic }: Exchange, first: number): RequestOutcome[] {
    const outcomes = new Array<RequestOutcome>(requests.length).fill(undefined);
    const [head] = requests;
    if (head === undefined) return outcomes;
    for (;;) {
      for (const message of this.#receiveAnswer(head)) {
        const index = message.sequence - first;
        const request = requests[index];
        if (message.type !== NLMSG_ERROR || request === undefined) continue;
        outcomes[index] ??= refusal(request, readAcknowledgement(message));
        // The kernel reports a refused commit on the first message of the batch, and may send nothing after it.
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
   * Receives the answers to one dump request. Returns undefined when the dump is inconsistent. It always reads to the
   * end, because the kernel runs only one dump per socket at a time.
   */
  #dumped<T>(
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
    return dump.outcome();
  }

  /**
   * Receives one datagram. After an overrun (ENOBUFS) it first empties the socket, because the kernel drops new
   * messages until then.
   */
  #receiveAnswer(request: NetlinkRequest): Iterable<NetlinkMessage> {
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
        throw new KernelError({ errno: EMSGSIZE, call, object: `${object}: answer of ${length} bytes` });
      } catch (error) {
        // A signal interrupted the call. The kernel does not restart it on a socket with a timeout.
        if (isKernelError(error, "EINTR")) continue;
        if (isKernelError(error, "EAGAIN"))
          throw new KernelError({ errno: ETIMEDOUT, call, object: `${object}: no answer` });
        throw error;
      }
    }
  }
}

function changedMeanwhile({ call, object }: NetlinkRequest): KernelError {
  return new KernelError({
    errno: EINTR,
    call,
    object: `${object}: changed during each of ${dumpAttempts} dumps`,
  });
}
