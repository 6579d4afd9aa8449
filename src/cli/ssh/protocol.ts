// What weft says to `weft __connect` over ssh. After a greeting, they speak HTTP/2 (RFC 9113) without TLS, so that one login carries
// many connections.

import { Duplex, type Readable, type Writable } from "node:stream";

/** `weft __connect` prints this first. It ends whatever the login shell has printed. */
export const greeting = "\nweft-connect 1\n";

/** The request's body goes to a new connection to the daemon, and the answer's body comes from there. */
export const socketRoute = "/socket";
/** The request's body becomes a file, which lasts as long as the login. */
export const fileRoute = "/file";

/** The header with the path of the new file. */
export const pathHeader = "weft-path";
/** The headers of a refusal: the system's error code, such as EACCES, and how to start the daemon. */
export const errnoHeader = "weft-errno";
export const adviceHeader = "weft-advice";

/** HTTP/2's first window of 64 KiB would allow only 1.3 MB/s at a round trip of 50 ms. This is the window of ssh itself. */
const streamWindowBytes = 2 * 1024 * 1024;
/** The window that all streams share. */
export const sessionWindowBytes = 8 * streamWindowBytes;

/** The options of both ends. Node's limits are meant for strangers, but ssh has checked who is at the other end. */
export const sessionOptions = {
  settings: { initialWindowSize: streamWindowBytes },
  maxSessionMemory: 1024, // MB
  streamResetBurst: 1_000_000, // each cancelled request resets a stream
};

/** Loads the module on first use, because local commands start sooner without it. */
export function loadHttp2() {
  return process.getBuiltinModule("node:http2");
}

/** Joins two pipes to the connection of a session. Their end does not end it, so that the owner can close the session with a reason. */
export function connectionOver(incoming: Readable, outgoing: Writable): Duplex {
  const connection = new Duplex({
    read: () => incoming.resume(),
    // A session does not read while it waits for a write, so two that send much would wait for each other. The windows limit what piles up.
    write: (chunk, _encoding, done) => {
      outgoing.write(chunk);
      done();
    },
  });
  incoming.on("data", (chunk) => connection.push(chunk) || incoming.pause());
  return connection;
}
