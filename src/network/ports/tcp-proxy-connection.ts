import { isKernelError, sys } from "../../linux/kernel/index.ts";
import type { ProxyContext } from "./proxy-context.ts";
import { prepareTcp, resetWhenClosed, TcpSocket } from "./tcp-socket.ts";

/** Bytes per copy, and the number of copies before yielding to other sockets. */
const chunkBytes = 65_536;
const maxChunks = 4;

/** Scratch buffer shared by all connections. Unsent bytes stay in the source socket's receive queue. */
const chunk = Buffer.alloc(chunkBytes);

/** One direction of a connection. */
interface Direction {
  readonly from: TcpSocket;
  readonly to: TcpSocket;
  readonly count: "bytesIn" | "bytesOut";
  /** Whether `from` reached EOF and the half-close was propagated to `to`. */
  ended: boolean;
  /** Whether the send buffer of `to` is full. */
  blocked: boolean;
}

/**
 * Proxies one TCP client to the target, with backpressure and half-close support. A reset on either side
 * resets the other.
 *
 * No data is buffered in user space. Bytes are read with MSG_PEEK and removed from the receive queue only
 * after they have been sent.
 */
export class TcpProxyConnection {
  /** The deadline for connecting to the target, in {@link ProxyContext.now} time. */
  readonly deadline: number;
  readonly #context: ProxyContext;
  readonly #client: TcpSocket;
  readonly #target: TcpSocket;
  readonly #in: Direction;
  readonly #out: Direction;
  readonly #onEnd: (connection: TcpProxyConnection) => void;
  #connecting = true;
  #closed = false;

  /**
   * Connects the accepted socket `clientFd` to `targetAddress`, a struct sockaddr. Takes ownership of
   * `clientFd` and closes it on failure. Throws KernelError.
   */
  constructor(
    clientFd: number,
    targetAddress: Uint8Array,
    context: ProxyContext,
    onEnd: (connection: TcpProxyConnection) => void,
  ) {
    this.#context = context;
    this.#onEnd = onEnd;
    this.deadline = context.now() + context.limits.connectTimeoutMs;
    const targetFd = openTarget(clientFd, targetAddress, context);
    this.#client = new TcpSocket(clientFd, context.poller, (events) => this.#ready(this.#client, events));
    this.#target = new TcpSocket(targetFd, context.poller, (events) => this.#ready(this.#target, events));
    const fresh = { ended: false, blocked: false };
    this.#in = { from: this.#client, to: this.#target, count: "bytesIn", ...fresh };
    this.#out = { from: this.#target, to: this.#client, count: "bytesOut", ...fresh };
    try {
      // The target socket becomes writable when the connect succeeds or fails. Until then, client data stays
      // queued in the kernel.
      this.#target.watch(sys.EPOLLOUT);
      this.#client.watch(0);
    } catch (error) {
      this.fail();
      throw error;
    }
  }

  /** Whether the connection to the target is still being established. */
  get connecting(): boolean {
    return this.#connecting && !this.#closed;
  }

  /** Closes both sockets with a reset. */
  abort(): void {
    if (this.#closed) return;
    resetWhenClosed(this.#client.fd);
    resetWhenClosed(this.#target.fd);
    this.#close();
  }

  /** Like {@link abort}, but counts a connection failure. */
  fail(): void {
    this.#context.counters.connectionFailures++;
    this.abort();
  }

  #ready(socket: TcpSocket, events: number): void {
    try {
      if (this.#connecting) this.#connected(socket);
      else this.#pump(socket, events);
    } catch (error) {
      if (!isKernelError(error)) throw error;
      this.abort(); // one side was reset or is unreachable, so reset the other
    }
  }

  #connected(socket: TcpSocket): void {
    if (socket === this.#client) {
      this.abort(); // client disconnected
      return;
    }
    if (sys.getsockoptNumber(socket.fd, sys.SOL_SOCKET, sys.SO_ERROR) !== 0) {
      this.fail();
      return;
    }
    this.#connecting = false;
    this.#updateEvents();
  }

  #pump(socket: TcpSocket, events: number): void {
    const [reads, writes] = socket === this.#client ? [this.#in, this.#out] : [this.#out, this.#in];
    if (events & sys.EPOLLOUT) this.#copy(writes);
    if (this.#closed) return;
    if (reads.ended || reads.blocked) {
      // We cannot read from this socket right now, so epoll would keep reporting the error or hangup in a
      // busy loop.
      if (events & sys.EPOLLERR) this.abort();
      else if (events & sys.EPOLLHUP) socket.park();
    } else if (events & ~sys.EPOLLOUT) this.#copy(reads);
    this.#updateEvents();
  }

  /** Copies up to `maxChunks` chunks in one direction. Throws KernelError if either side fails. */
  #copy(direction: Direction): void {
    direction.blocked = false;
    for (let chunks = 0; chunks < maxChunks && !direction.ended && !direction.blocked; chunks++) {
      const length = sys.recvNow(direction.from.fd, chunk, "a proxied connection", sys.MSG_PEEK);
      if (length === undefined) return;
      if (length === 0) {
        direction.ended = true;
        sys.shutdown(direction.to.fd, sys.SHUT_WR);
        return;
      }
      const sent = sys.sendNow(direction.to.fd, chunk, length) ?? 0;
      direction.blocked = sent < length;
      if (sent > 0) sys.discard(direction.from.fd, sent);
      this.#context.counters[direction.count] += sent;
    }
  }

  #updateEvents(): void {
    if (this.#closed) return;
    if (this.#in.ended && this.#out.ended) {
      this.#close();
      return;
    }
    this.#client.waitFor(readsFrom(this.#in) | writesTo(this.#out));
    this.#target.waitFor(readsFrom(this.#out) | writesTo(this.#in));
  }

  #close(): void {
    this.#closed = true;
    for (const { fd } of [this.#client, this.#target]) {
      this.#context.poller.forget(fd);
      this.#context.descriptors.close(fd);
    }
    this.#onEnd(this);
  }
}

function readsFrom(direction: Direction): number {
  return direction.ended || direction.blocked ? 0 : sys.EPOLLIN;
}

function writesTo(direction: Direction): number {
  return direction.blocked ? sys.EPOLLOUT : 0;
}

/** Starts connecting to the target. On failure, resets the client and throws KernelError. */
function openTarget(clientFd: number, address: Uint8Array, { descriptors, counters }: ProxyContext): number {
  let fd: number | undefined;
  try {
    const domain = address.length === 16 ? sys.AF_INET : sys.AF_INET6;
    fd = descriptors.own(sys.socket(domain, sys.SOCK_STREAM | sys.SOCK_NONBLOCK, 0));
    prepareTcp(fd);
    sys.connectNow(fd, address, "a port's target");
    return fd;
  } catch (error) {
    counters.connectionFailures++;
    if (fd !== undefined) descriptors.close(fd);
    resetWhenClosed(clientFd);
    descriptors.close(clientFd);
    throw error;
  }
}
