import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type Server, type ServerOpts, Socket as TcpSocket } from "node:net";
import { type IpAddress, parseAddress } from "../../../src/core/index.ts";
import { socketAddress } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";

type Netns = Pick<TestNetns, "run">;

// Node opens sockets on a later event-loop iteration, when the thread is back in its original namespace.
// These helpers therefore open each socket themselves and pass the descriptor to Node.

/** Opens a socket as a typical server would. IPv6 sockets are IPv6-only. */
function open(address: IpAddress, type: number): number {
  const isV6 = address.includes(":");
  const fd = sys.socket(isV6 ? sys.AF_INET6 : sys.AF_INET, type, 0);
  if (isV6) sys.setsockopt(fd, sys.IPPROTO_IPV6, sys.IPV6_V6ONLY, 1);
  if (type === sys.SOCK_STREAM) sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
  return fd;
}

/** Runs `use` with a new socket in a namespace. Closes the socket if `use` throws. */
function openIn(host: Netns, address: string, type: number, use: (fd: number, address: IpAddress) => void) {
  return host.run(() => {
    const canonical = parseAddress(address);
    const fd = open(canonical, type);
    try {
      use(fd, canonical);
      return fd;
    } catch (error) {
      sys.close(fd);
      throw error;
    }
  });
}

/** Binds a socket in a namespace and returns its descriptor. `type` is SOCK_STREAM or SOCK_DGRAM. */
export function bindIn(host: Netns, address: string, port: number, type: number): number {
  return openIn(host, address, type, (fd, at) => sys.bind(fd, socketAddress(at, port), `${address}:${port}`));
}

/** Starts a TCP server in a namespace, with half-open connections allowed. */
export async function serveTcp(
  host: Netns,
  [address, port]: readonly [string, number],
  serve: (socket: TcpSocket) => void,
  options: ServerOpts = {},
): Promise<Server> {
  const fd = bindIn(host, address, port, sys.SOCK_STREAM);
  const server = createServer({ allowHalfOpen: true, ...options }, serve);
  server.listen({ fd });
  await once(server, "listening");
  return server;
}

/** Opens a TCP connection from a namespace. Throws KernelError if it is refused immediately. */
export function connectTcp(host: Netns, address: string, port: number): TcpSocket {
  const fd = openIn(host, address, sys.SOCK_STREAM, (opened, at) =>
    sys.connect(opened, socketAddress(at, port), `${address}:${port}`),
  );
  return new TcpSocket({ fd, allowHalfOpen: true });
}

/** Opens a UDP socket in a namespace. Port 0 picks an ephemeral port. */
export async function bindUdp(host: Netns, address: string, port = 0): Promise<UdpSocket> {
  const fd = bindIn(host, address, port, sys.SOCK_DGRAM);
  const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
  const listening = once(socket, "listening"); // emitted asynchronously
  socket.bind({ fd });
  await listening;
  return socket;
}

export async function closed(one: Server | UdpSocket): Promise<void> {
  const gone = once(one, "close");
  one.close();
  await gone;
}
