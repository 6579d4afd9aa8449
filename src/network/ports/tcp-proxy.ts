import { WeftError } from "../../core/index.ts";
import {
  isKernelError,
  isMappedIpv4,
  sockaddrIn6Bytes,
  socketAddress,
  sys,
} from "../../linux/kernel/index.ts";
import type { PortProxy } from "./port-proxies.ts";
import { type ProxyContext, resourceErrors } from "./proxy-context.ts";
import { TcpProxyConnection } from "./tcp-proxy-connection.ts";
import { prepareTcp } from "./tcp-socket.ts";

/** Maximum connections to accept before yielding to other sockets. */
const maxAccepts = 64;

/** State shared by all TCP proxies. */
export interface TcpProxyShared {
  readonly context: ProxyContext;
  readonly connections: Set<TcpProxyConnection>;
  /** Connections waiting for the target to accept, oldest first. Completed ones are removed lazily. */
  readonly connecting: Set<TcpProxyConnection>;
  /** Ports that are paused because of a connection limit, or a shortage of descriptors or memory. */
  readonly paused: Set<TcpProxy>;
}

/** The address of the last accepted client. */
const peer = Buffer.alloc(sockaddrIn6Bytes);

/** Proxies connections from one listening socket. The caller retains ownership of the socket. */
export class TcpProxy {
  readonly #fd: number;
  readonly #target: Uint8Array;
  readonly #ipv4Target: Uint8Array | undefined;
  readonly #keepsConnections: boolean;
  readonly #shared: TcpProxyShared;
  readonly #connections = new Set<TcpProxyConnection>();

  /** Throws KERNEL if the socket is not listening. */
  constructor({ fd, target, targetPort, ipv4Target, keepsConnections }: PortProxy, shared: TcpProxyShared) {
    this.#fd = fd;
    this.#target = socketAddress(target, targetPort);
    this.#ipv4Target = ipv4Target && socketAddress(ipv4Target.address, ipv4Target.port);
    this.#keepsConnections = keepsConnections === true;
    this.#shared = shared;
    requireListening(fd);
    shared.context.poller.add(fd, sys.EPOLLIN, () => this.#accept());
  }

  /** Resumes accepting connections if the port was paused. */
  resume(): void {
    if (this.#shared.paused.delete(this)) this.#shared.context.poller.change(this.#fd, sys.EPOLLIN);
  }

  /** Stops the proxy and, unless `keepsConnections` is set, closes its connections. */
  close(): void {
    this.#shared.context.poller.remove(this.#fd);
    this.#shared.paused.delete(this);
    if (this.#keepsConnections) return;
    for (const connection of [...this.#connections]) connection.abort();
  }

  #accept(): void {
    for (let accepted = 0; accepted < maxAccepts; accepted++) {
      if (!this.#canAccept()) {
        this.#pause();
        return;
      }
      try {
        const fd = this.#ipv4Target ? sys.acceptFromNow(this.#fd, peer) : sys.acceptNow(this.#fd);
        if (fd === undefined) return;
        this.#open(this.#shared.context.descriptors.own(fd));
      } catch (error) {
        if (isKernelError(error, ...resourceErrors)) {
          this.#pause();
          return;
        }
        // Safe to ignore: either the client disconnected before accept(2), or connecting to the target failed
        // and has already been counted.
        if (!isKernelError(error)) throw error;
      }
    }
  }

  #open(clientFd: number): void {
    const { context, connections, connecting } = this.#shared;
    context.counters.connections++;
    prepareTcp(clientFd); // cannot fail for a TCP socket
    const target = this.#ipv4Target && isMappedIpv4(peer) ? this.#ipv4Target : this.#target;
    const connection = new TcpProxyConnection(clientFd, target, context, (one) => this.#ended(one));
    this.#connections.add(connection);
    connections.add(connection);
    connecting.add(connection);
  }

  #ended(connection: TcpProxyConnection): void {
    this.#connections.delete(connection);
    this.#shared.connections.delete(connection);
    this.#shared.connecting.delete(connection);
    this.resume();
    const [next] = this.#shared.paused;
    next?.resume(); // it may have been paused by the global limit
  }

  #canAccept(): boolean {
    const { limits } = this.#shared.context;
    return (
      this.#connections.size < limits.maxConnectionsPerPort &&
      this.#shared.connections.size < limits.maxConnections
    );
  }

  #pause(): void {
    this.#shared.paused.add(this);
    this.#shared.context.poller.change(this.#fd, 0);
  }
}

function requireListening(fd: number): void {
  if (sys.getsockoptNumber(fd, sys.SOL_SOCKET, sys.SO_ACCEPTCONN) === 0)
    throw new WeftError("KERNEL", `fd ${fd} is not a listening TCP socket`);
}
