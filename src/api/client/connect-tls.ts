import { connect } from "node:net";
import { Duplex } from "node:stream";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { CertificateFilter, filteredTls, muteAfterEnd, recordHeaderBytes } from "../certificate-filter.ts";

/** Size limit for the server's handshake. A manager sends its certificate and at most two CAs. */
const maxHandshakeBytes = 5000;

/**
 * Opens a TLS 1.3 connection, with protections against a malicious server. Fails with
 * ERR_TLS_HANDSHAKE_TOO_LARGE on an oversized handshake, since OpenSSL would verify every signature in a
 * forged chain. Fails with ERR_TLS_CERT_KEY on an unsupported key type; see {@link CertificateFilter}.
 */
export function connectTls(options: ConnectionOptions): TLSSocket {
  const { host = "", port = 0, lookup } = options;
  const connection = connect({ host, port, ...(lookup && { lookup }), noDelay: true, allowHalfOpen: true });
  const gate = new Duplex({
    read: () => connection.resume(),
    write: (chunk, _encoding, done) => connection.write(chunk, () => done()), // the connection reports its own error
    final: (done) => connection.end(() => done()),
    destroy: (error, done) => {
      connection.destroy();
      done(error);
    },
  });
  // Loaded lazily, because the CLI imports this file and node:tls would slow down its startup.
  const socket = process.getBuiltinModule("node:tls").connect({ ...options, ...filteredTls, socket: gate });
  let remaining = maxHandshakeBytes;
  /** Bytes received from the server but not yet passed to OpenSSL. */
  let pending: Buffer = Buffer.alloc(0);
  const pass = () => {
    let wantsMore = true;
    while (pending.length >= recordHeaderBytes) {
      const size = recordHeaderBytes + pending.readUInt16BE(3);
      if (!filter.isFinished && size > remaining) return void socket.destroy(tooLarge());
      if (size > pending.length) break;
      const record = pending.subarray(0, size);
      const verdict = filter.judge(record);
      if (verdict === "wait") return void connection.pause();
      if (verdict === "refuse") return void socket.destroy(unsupportedKey());
      remaining -= size;
      pending = pending.subarray(size);
      wantsMore = gate.push(record);
    }
    if (connection.readableEnded) gate.push(null);
    else if (wantsMore) connection.resume();
    else connection.pause();
  };
  const filter = new CertificateFilter(socket, "SERVER", pass);
  muteAfterEnd(gate, socket);
  connection
    .on("data", (chunk: Buffer) => {
      pending = pending.length === 0 ? chunk : Buffer.concat([pending, chunk]);
      pass();
    })
    .on("end", pass)
    .on("error", (error) => socket.destroy(error));
  socket.once("close", () => connection.destroy());

  // Before calling checkServerIdentity, Node converts every certificate from the server to an object, even
  // untrusted ones. A long OID in any of them crashes the process, so expose only the leaf certificate, which
  // is already verified.
  const leafCertificate = socket.getPeerCertificate.bind(socket, false);
  return Object.assign(socket, {
    getPeerCertificate: leafCertificate,
    allowHalfOpen: false, // or the HTTP agent would pool connections closed by the server
    // An idle pooled connection must not keep the process alive.
    ref: () => connection.ref() && socket,
    unref: () => connection.unref() && socket,
  });
}

function tooLarge(): Error {
  const error = new Error(`TLS handshake exceeds ${maxHandshakeBytes} bytes`);
  return Object.assign(error, { code: "ERR_TLS_HANDSHAKE_TOO_LARGE" });
}

function unsupportedKey(): Error {
  const error = new Error("TLS handshake is invalid or uses a key type other than P-256");
  return Object.assign(error, { code: "ERR_TLS_CERT_KEY" });
}
