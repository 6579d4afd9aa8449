import { Socket } from "node:net";
import { listenerFor, listenersIn, whyNotListening } from "../containers/index.ts";
import { messageOf, parseAddress, systemClock, WeftError, within } from "../core/index.ts";
import { openTcpTo } from "../kernel/index.ts";

const loopback = { ipv4: parseAddress("127.0.0.1"), ipv6: parseAddress("::1") };

/** How long a server with a full queue may take to accept a connection, in ms. */
const connectMs = 10_000;

/**
 * Connects to a TCP port from inside a network namespace. So it also reaches a server that listens only on the loopback, or only on one
 * other address. `name` is the container's name in messages. Throws CONNECTION_FAILED.
 */
export async function connectPort(netns: string, port: number, name: string): Promise<Socket> {
  const listeners = listenersIn(netns)("tcp", [port]);
  const address =
    listeners === undefined
      ? loopback.ipv4
      : (Object.values(loopback).find((one) => listenerFor(listeners, one, port)) ??
        listeners.find((listener) => listener.port === port)?.address);
  if (address === undefined)
    throw new WeftError(
      "CONNECTION_FAILED",
      `${name} ${whyNotListening(listeners ?? [], loopback.ipv4, port)}`,
    );
  let socket: Socket | undefined;
  try {
    // Node must not connect the socket, because it knows only its own namespace.
    socket = new Socket({ fd: openTcpTo(netns, { address, port }), allowHalfOpen: true }).setNoDelay();
    if ((await within(systemClock, connectMs, connected(socket))) === undefined)
      throw new Error(`it has not accepted the connection within ${connectMs / 1000} s`);
    return socket;
  } catch (cause) {
    socket?.destroy();
    throw new WeftError(
      "CONNECTION_FAILED",
      `cannot connect to port ${port} of ${name}: ${messageOf(cause)}`,
      { cause },
    );
  }
}

/** A write of no bytes waits for the connection, and fails with it. */
function connected(socket: Socket): Promise<true> {
  return new Promise((resolve, reject) => {
    socket
      .on("error", reject)
      .write(Buffer.alloc(0), (error) => (error == null ? resolve(true) : reject(error)));
  });
}
