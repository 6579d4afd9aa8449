// A channel carries the exec, attach and port-forward streams between a client and the daemon that runs a
// container. It starts as an HTTP `Upgrade` request and then speaks HTTP/2. A manager may proxy it, but only
// copies bytes. See docs/internals/channels.md.
import type { Http2Session } from "node:http2";

/** Value of the `Upgrade` header. */
export const upgradeProtocol = "weft-channel";

/** Header of the 101 response that describes the remote container. Percent-encoded. */
export const peerHeader = "weft-peer";

/** Request paths inside a channel. All use POST. */
export const channelPaths = {
  stdio: "/stdio",
  stderr: "/stderr",
  exec: "/exec",
  attach: "/attach",
  /** Followed by the port number. */
  port: "/ports/",
} as const;

/** Per-stream flow-control window. HTTP/2's 64 KiB default caps throughput at 2 MB/s at 30 ms RTT. */
const streamWindowBytes = 2 * 1024 * 1024;

/** Flow-control window shared by all streams on a connection. */
export const connectionWindowBytes = 4 * streamWindowBytes;

/**
 * HTTP/2 options for both client and server. `maxSessionMemory` is in MB. With Node's default, new streams
 * are rejected once a few hundred others are blocked on slow readers.
 */
export const channelOptions = {
  settings: { initialWindowSize: streamWindowBytes, enablePush: false },
  maxSessionMemory: 256,
} as const;

/**
 * Enlarges the connection window so that several streams can use their full windows concurrently. SETTINGS
 * frames only affect stream windows (RFC 9113 §6.9.2).
 */
export function widenWindow(session: Http2Session): void {
  session.setLocalWindowSize(connectionWindowBytes);
}
