import { connect } from "node:net";
import { Duplex } from "node:stream";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { CertificateFilter, filteredTls, muteAfterEnd, recordHeaderBytes } from "../certificate-filter.ts";

/** The most that a server may send until its handshake is done, in bytes. A manager sends its certificate and two CAs at most. */
const handshakeBytes = 5000;

/**
 * Opens a TLS 1.3 connection as tls.connect() does, to a server that may be hostile. The socket fails with the code
 * ERR_TLS_HANDSHAKE_TOO_LARGE if the server sends more than a manager would: OpenSSL checks every signature of a made-up chain.
 * It fails with ERR_TLS_CERT_KEY if the server sends another kind of key; see {@link CertificateFilter}.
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
  // The command line loads this file too, and should not wait for TLS.
  const socket = process.getBuiltinModule("node:tls").connect({ ...options, ...filteredTls, socket: gate });
  let left = handshakeBytes;
  /** What the server has sent and OpenSSL has not got. */
  let held: Buffer = Buffer.alloc(0);
  const pass = () => {
    let wantsMore = true;
    while (held.length >= recordHeaderBytes) {
      const size = recordHeaderBytes + held.readUInt16BE(3);
      if (!filter.isFinished && size > left) return void socket.destroy(tooLarge());
      if (size > held.length) break;
      const record = held.subarray(0, size);
      const verdict = filter.judge(record);
      if (verdict === "wait") return void connection.pause();
      if (verdict === "refuse") return void socket.destroy(unfitKey());
      left -= size;
      held = held.subarray(size);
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
      held = held.length === 0 ? chunk : Buffer.concat([held, chunk]);
      pass();
    })
    .on("end", pass)
    .on("error", (error) => socket.destroy(error));
  socket.once("close", () => connection.destroy());

  // For checkServerIdentity, Node converts all certificates that the server has sent, also those that no CA has signed. A long OID in
  // one of them crashes the process. The server's own certificate was verified before.
  const ownCertificate = socket.getPeerCertificate.bind(socket, false);
  return Object.assign(socket, {
    getPeerCertificate: ownCertificate,
    allowHalfOpen: false, // otherwise an agent would keep a connection that the server has closed
    // An idle connection of an agent must not keep the process alive.
    ref: () => connection.ref() && socket,
    unref: () => connection.unref() && socket,
  });
}

function tooLarge(): Error {
  const error = new Error(`its handshake has more than ${handshakeBytes} bytes`);
  return Object.assign(error, { code: "ERR_TLS_HANDSHAKE_TOO_LARGE" });
}

function unfitKey(): Error {
  const error = new Error("its handshake is invalid, or has a key that is not of the curve P-256");
  return Object.assign(error, { code: "ERR_TLS_CERT_KEY" });
}
