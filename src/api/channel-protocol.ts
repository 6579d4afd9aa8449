// A channel is a connection between a client and the daemon of one container. It begins as a request with the header `Upgrade`, and then
// carries HTTP/2. A manager may be between both, and only copies bytes. docs/internals/channels.md describes the requests.
import type { Http2Session } from "node:http2";

/** The value of the header `Upgrade`. */
export const upgradeProtocol = "weft-channel";

/** The header of the answer 101 that says what is at the other end. Its value is percent-encoded. */
export const peerHeader = "weft-peer";

/** The paths of the requests inside a channel. All have the method POST. */
export const channelPaths = {
  stdio: "/stdio",
  stderr: "/stderr",
  exec: "/exec",
  attach: "/attach",
  /** The port follows. */
  port: "/ports/",
} as const;

/** How many bytes of one stream may be under way. HTTP/2's own 64 KiB would allow 2 MB/s on a line with a round trip of 30 ms. */
const streamWindowBytes = 2 * 1024 * 1024;

/** The same for all streams together. */
export const connectionWindowBytes = 4 * streamWindowBytes;

/** The options of both ends. The memory is in MB. Node's default refuses new streams while some hundred others wait for their readers. */
export const channelOptions = {
  settings: { initialWindowSize: streamWindowBytes, enablePush: false },
  maxSessionMemory: 256,
} as const;

/** Lets several streams use their whole windows at once. The settings do not change the window of the connection (RFC 9113 §6.9.2). */
export function widenWindow(session: Http2Session): void {
  session.setLocalWindowSize(connectionWindowBytes);
}
