import { Socket } from "node:net";
import { listenerFor, listenersIn, whyNotListening } from "../../containers/index.ts";
import { messageOf, parseAddress, systemClock, WeftError, within } from "../../core/index.ts";
import { openTcpTo } from "../../linux/kernel/index.ts";

const loopback = { ipv4: parseAddress("127.0.0.1"), ipv6: parseAddress("::1") };

/** How long to wait for a server whose listen backlog is full. */
const connectTimeoutMs = 10_000;

/**
 * Connects to a TCP port from inside a network namespace, so it also reaches servers bound to loopback or to
 * one specific address. `name` identifies the container in errors. Throws CONNECTION_FAILED.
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
    // Pass in an fd, because Node can only create sockets in its own network namespace.
    socket = new Socket({ fd: openTcpTo(netns, { address, port }), allowHalfOpen: true }).setNoDelay();
    if ((await within(systemClock, connectTimeoutMs, connected(socket))) === undefined)
      throw new Error(`connection timed out after ${connectTimeoutMs / 1000}s`);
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

/** An empty write completes when the socket connects, and fails if it can't. */
function connected(socket: Socket): Promise<true> {
  return new Promise((resolve, reject) => {
    socket
      .on("error", reject)
      .write(Buffer.alloc(0), (error) => (error == null ? resolve(true) : reject(error)));
  });
}
