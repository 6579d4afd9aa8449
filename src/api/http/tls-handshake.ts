import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import type { SecureContext, TLSSocket } from "node:tls";
import { CertificateFilter, muteAfterEnd, recordHeaderBytes, recordTypes } from "../certificate-filter.ts";

/** What a client may send until its handshake is done, in bytes. */
export interface HandshakeLimits {
  /** Its hellos. */
  readonly plainBytes: number;
  /** Its certificates, and the proof that it has the key. */
  readonly encryptedBytes: number;
}

/** What a client may send for the head of a request. An honest head has one record. The last record may pass the limit of bytes. */
const ofHead = { records: 16, bytes: 2048 };
/** A client may send one more record for so many bytes of a body. A full record has twice as many (RFC 8446 §5.1). */
const bytesPerRecord = 8192;

/** The most decrypted bytes that the reader of a socket gets at once. */
const pieceBytes = 512;

/** What {@link expectBody} and {@link expectStream} do for each socket of {@link answerHandshake}. */
const gates = new WeakMap<Socket, { expectBody(bodyBytes: number): void; expectStream(): void }>();

/**
 * Lets a client whose request was admitted send a body of this size, and the head of its next request. What it did not use before is
 * lost. Does nothing for a socket without TLS.
 */
export function expectBody(socket: Socket, bodyBytes: number): void {
  gates.get(socket)?.expectBody(bodyBytes);
}

/** Lets the client of an upgraded connection send without an end, as fast as the socket is read. Does nothing for a socket without TLS. */
export function expectStream(socket: Socket): void {
  gates.get(socket)?.expectStream();
}

/**
 * Answers a client's TLS 1.3 handshake, and asks for a certificate. `secureContext` needs the options `filteredTls`. The caller has to
 * check the certificate. The returned socket emits `secure` when the handshake is done.
 *
 * OpenSSL checks every signature of a client's chain, also if nobody trusts the chain. A made-up chain of 100 kB takes more than a
 * second, and Node has no option against it. After the handshake, a client could send key updates or empty lines without end, and no
 * limit of HTTP would count them. So OpenSSL gets only as much as an honest client sends. The rest waits, because a request may follow
 * the handshake at once, and a body its head.
 */
export function answerHandshake(
  connection: Socket,
  secureContext: SecureContext,
  limits: HandshakeLimits,
): TLSSocket {
  const left = { ...limits, ...ofHead };
  let isSecure = false;
  let isStream = false;
  /** What the client has sent and OpenSSL has not got. */
  let held: Buffer = Buffer.alloc(0);
  const passRecords = () => {
    while (held.length >= recordHeaderBytes) {
      const size = recordHeaderBytes + held.readUInt16BE(3);
      const kind = isSecure ? "records" : held[0] === recordTypes.encrypted ? "encryptedBytes" : "plainBytes";
      const cost = isSecure ? 1 : size;
      if (cost > left[kind] || left.bytes <= 0) return void connection.pause();
      if (size > held.length) break;
      const record = held.subarray(0, size);
      const verdict = filter.judge(record);
      if (verdict === "wait") return void connection.pause();
      if (verdict === "refuse") return void socket.destroy();
      left[kind] -= cost;
      if (isSecure) left.bytes -= size;
      held = held.subarray(size);
      gate.push(record);
    }
    if (connection.readableEnded) gate.push(null);
    else if (isStream && gate.readableLength >= gate.readableHighWaterMark) connection.pause();
    else connection.resume();
  };
  // Only a stream needs back pressure. Before, `left` limits what the gate gets.
  const gate = new Duplex({
    read: () => void (isStream && connection.resume()),
    write: (chunk, _encoding, done) => connection.write(chunk, done),
    final: (done) => connection.end(done),
    destroy: (error, done) => {
      connection.destroy();
      done(error);
    },
  });
  connection.on("data", (chunk: Buffer) => {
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
  const filter = new CertificateFilter(socket, "CLIENT", passRecords);
  muteAfterEnd(gate, socket);
  deliverInPieces(socket, () => !isStream);
  const { remoteAddress, remotePort } = connection;
  Object.defineProperties(socket, {
    remoteAddress: { value: remoteAddress },
    remotePort: { value: remotePort },
  });
  socket.once("secure", () => {
    isSecure = true;
    queueMicrotask(passRecords); // OpenSSL is still busy with the last record
  });
  connection
    .on("end", passRecords)
    .on("error", () => socket.destroy()) // a broken connection is the client's affair
    .on("close", () => socket.destroy());
  socket.on("error", () => socket.destroy()).on("close", () => connection.destroy()); // and so is broken TLS
  const expectBytes = (bodyBytes: number) => {
    left.records = ofHead.records + Math.ceil(bodyBytes / bytesPerRecord);
    left.bytes = ofHead.bytes + bodyBytes;
    queueMicrotask(passRecords); // as above
  };
  gates.set(socket, {
    expectBody: expectBytes,
    expectStream() {
      isStream = true;
      expectBytes(Number.POSITIVE_INFINITY);
    },
  });
  return socket;
}

/**
 * Makes a socket emit its data in small pieces, and none after it was destroyed. Node's HTTP parser reads each piece to its end, also
 * if the first request has cost the client its connection. One record can hold 900 requests.
 */
function deliverInPieces(socket: TLSSocket, isParsed: () => boolean): void {
  const push = socket.push.bind(socket);
  socket.push = (chunk: Buffer | null) => {
    if (chunk === null || !isParsed()) return push(chunk);
    let wantsMore = true;
    for (let at = 0; at < chunk.length && !socket.destroyed; at += pieceBytes)
      wantsMore = push(chunk.subarray(at, at + pieceBytes));
    return wantsMore;
  };
}
