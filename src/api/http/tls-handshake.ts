import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import type { SecureContext, TLSSocket } from "node:tls";

/** A TLS record begins with its type, a version, and the length of its content (RFC 8446 §5.1). */
const headerBytes = 5;
/** The type of all encrypted records. */
const applicationData = 23;

/** What a client may send until its handshake is done, in bytes. */
export interface HandshakeLimits {
  /** Its hellos. */
  readonly plainBytes: number;
  /** Its certificates, and the proof that it has the key. */
  readonly encryptedBytes: number;
}

/**
 * Answers a client's TLS 1.3 handshake, and asks for a certificate. The caller has to check the certificate. The returned socket emits
 * `secure` when the handshake is done.
 *
 * OpenSSL checks every signature of a client's chain, also if nobody trusts the chain. A made-up chain of 100 kB takes more than a
 * second, and Node has no option against it. So OpenSSL gets only as many bytes as an honest handshake has. The rest waits until
 * the handshake is done, because the first request may follow at once.
 */
export function answerHandshake(
  connection: Socket,
  secureContext: SecureContext,
  limits: HandshakeLimits,
): TLSSocket {
  const left = { ...limits };
  /** What the client has sent and OpenSSL has not got. Undefined after the handshake. */
  let held: Buffer | undefined = Buffer.alloc(0);
  const gate = new Duplex({
    read: () => void (held === undefined && connection.resume()),
    write: (chunk, _encoding, done) => connection.write(chunk, done),
    final: (done) => connection.end(done),
    destroy: (error, done) => {
      connection.destroy();
      done(error);
    },
  });
  const passRecords = () => {
    while (held !== undefined && held.length >= headerBytes) {
      const size = headerBytes + held.readUInt16BE(3);
      const kind = held[0] === applicationData ? "encryptedBytes" : "plainBytes";
      if (size > left[kind]) return void connection.pause();
      if (size > held.length) return;
      const record = held.subarray(0, size);
      left[kind] -= size;
      held = held.subarray(size);
      gate.push(record);
    }
  };
  connection.on("data", (chunk: Buffer) => {
    if (held === undefined) return void (gate.push(chunk) || connection.pause());
    held = Buffer.concat([held, chunk]);
    passRecords();
  });

  // The command line loads this file too, and should not wait for TLS.
  const socket = new (process.getBuiltinModule("node:tls").TLSSocket)(gate, {
    isServer: true,
    requestCert: true,
    rejectUnauthorized: false,
    secureContext,
  });
  const { remoteAddress, remotePort } = connection;
  Object.defineProperties(socket, {
    remoteAddress: { value: remoteAddress },
    remotePort: { value: remotePort },
  });
  socket.once("secure", () => {
    const rest = held;
    held = undefined;
    queueMicrotask(() => {
      gate.push(rest);
      connection.resume();
    });
  });
  connection
    .on("end", () => gate.push(null))
    .on("error", () => socket.destroy())
    .on("close", () => socket.destroy());
  socket.on("error", () => socket.destroy()).on("close", () => connection.destroy()); // a broken connection is the client's affair
  return socket;
}
