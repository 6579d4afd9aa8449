// OpenSSL parses the certificates of a handshake before anybody has proved anything, and it does so on the event loop. The key of
// one made-up certificate, with a curve of its own, takes it 400 ms. Node has no option against that. So weft decrypts the other end's
// handshake first, and OpenSSL gets it only if all keys are of the one kind that a cluster uses.
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";

/** The only TLS options with which {@link CertificateFilter} can read a handshake. */
export const filteredTls = { minVersion: "TLSv1.3", ciphers: "TLS_AES_256_GCM_SHA384" } as const;

/**
 * A public key of the curve P-256 with an uncompressed point, as DER in hexadecimal (RFC 5480 §2). Node must get no other key: it
 * also aborts the process if it is asked for the curve of the point at infinity.
 */
export const keyOfP256 = /^3059301306072a8648ce3d020106082a8648ce3d03010703420004[0-9a-f]{128}$/;

/** A TLS record begins with its type, a version, and the length of its content (RFC 8446 §5.1). */
export const recordHeaderBytes = 5;
/** The types of records (RFC 8446 §5.1). An encrypted record has its true type inside. */
export const recordTypes = { alert: 21, handshake: 22, encrypted: 23 } as const;

/** The encrypted messages of an honest handshake (RFC 8446 §4). A compressed certificate is not among them. */
const messages = {
  extensions: 8,
  certificate: 11,
  certificateRequest: 13,
  verify: 15,
  finished: 20,
} as const;
const messageHeaderBytes = 4;
const tagBytes = 16;

/** What to do with a record. `wait`: the key has not arrived yet. */
export type RecordVerdict = "pass" | "wait" | "refuse";

/** Judges the records that the other end of a TLS 1.3 connection sends, before OpenSSL gets them. */
export class CertificateFilter {
  #secret: Buffer | undefined;
  #sequence = 0;
  /** The beginning of a message. OpenSSL reads no message before it has the end too. */
  #partial: Buffer = Buffer.alloc(0);
  #isFinished = false;

  /** `sender` is the other end. `onKey` is called when records need not wait any more. */
  constructor(socket: Pick<TLSSocket, "on">, sender: "CLIENT" | "SERVER", onKey: () => void) {
    socket.on("keylog", (line) => {
      const [label, , secret = ""] = line.toString("latin1").trim().split(" "); // RFC 9850 §2
      if (label !== `${sender}_HANDSHAKE_TRAFFIC_SECRET`) return;
      this.#secret = Buffer.from(secret, "hex");
      queueMicrotask(onKey); // OpenSSL is still busy with the hello
    });
  }

  /** Whether the other end has ended its handshake. All further records pass. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Takes the next whole record. After `wait`, it has to get the same record again. */
  judge(record: Buffer): RecordVerdict {
    if (this.#isFinished || record[0] !== recordTypes.encrypted) return "pass";
    if (this.#secret === undefined) return "wait";
    try {
      const padded = decrypt(record, this.#secret, this.#sequence++);
      const typeAt = padded.findLastIndex((byte) => byte !== 0);
      if (padded[typeAt] === recordTypes.alert) return "pass";
      const isHonest = padded[typeAt] === recordTypes.handshake && this.#takes(padded.subarray(0, typeAt));
      return isHonest ? "pass" : "refuse";
    } catch {
      return "refuse"; // the record is not authentic, or a length points past the end
    }
  }

  #takes(bytes: Buffer): boolean {
    let rest = Buffer.concat([this.#partial, bytes]);
    while (rest.length >= messageHeaderBytes) {
      const end = messageHeaderBytes + rest.readUIntBE(1, 3);
      if (end > rest.length) break;
      const [type, body] = [rest[0], rest.subarray(messageHeaderBytes, end)];
      if (!Object.values(messages).some((known) => known === type)) return false;
      if (type === messages.certificate && !certificatesIn(body).every(hasKeyOfP256)) return false;
      if (type === messages.finished) this.#isFinished = true;
      rest = rest.subarray(end);
    }
    this.#partial = rest;
    return true;
  }
}

/**
 * Keeps the stream below a TLS socket from delivering anything once the socket is destroyed. Node would still decrypt it, and would
 * then throw where nobody can catch the error. For the same reason, the stream has to deliver one record at a time.
 */
export function muteAfterEnd(below: Duplex, socket: TLSSocket): void {
  const emit = below.emit.bind(below);
  below.emit = (event: string | symbol, ...values: readonly unknown[]) =>
    event === "data" && socket.destroyed ? false : emit(event, ...values);
}

/** Decrypts the record with this number (RFC 8446 §5.2, §5.3). Throws if it is not authentic. */
function decrypt(record: Buffer, secret: Buffer, sequence: number): Buffer {
  const nonce = derive(secret, "iv", 12);
  nonce.writeUInt32BE((nonce.readUInt32BE(8) ^ sequence) >>> 0, 8);
  const decipher = loadCrypto()
    .createDecipheriv("aes-256-gcm", derive(secret, "key", 32), nonce, { authTagLength: tagBytes })
    .setAAD(record.subarray(0, recordHeaderBytes))
    .setAuthTag(record.subarray(-tagBytes));
  return Buffer.concat([decipher.update(record.subarray(recordHeaderBytes, -tagBytes)), decipher.final()]);
}

/** HKDF-Expand-Label without a context, for at most one block of SHA-384 (RFC 8446 §7.1, RFC 5869 §2.3). */
function derive(secret: Buffer, name: string, bytes: number): Buffer {
  const label = Buffer.from(`tls13 ${name}`);
  const info = Buffer.concat([Buffer.of(0, bytes, label.length), label, Buffer.of(0)]);
  return loadCrypto()
    .createHmac("sha384", secret)
    .update(info)
    .update(Buffer.of(1))
    .digest()
    .subarray(0, bytes);
}

/** The command line loads this file too, and should not wait for the module. */
function loadCrypto() {
  return process.getBuiltinModule("node:crypto");
}

/** Returns the certificates of a message (RFC 8446 §4.4.2). Throws RangeError. */
function certificatesIn(message: Buffer): readonly Buffer[] {
  const certificates: Buffer[] = [];
  let at = 1 + message.readUInt8(0) + 3; // the request's context, and the length of the list
  while (at < message.length) {
    const end = at + 3 + message.readUIntBE(at, 3);
    certificates.push(message.subarray(at + 3, end));
    at = end + 2 + message.readUInt16BE(end); // the entry's extensions
  }
  return certificates;
}

/** Throws RangeError. */
function hasKeyOfP256(certificate: Buffer): boolean {
  // The tags of version, serial number, algorithm, issuer, validity and subject (RFC 5280 §4.1). The key follows.
  const before = [0xa0, 0x02, 0x30, 0x30, 0x30, 0x30];
  let at = derValue(certificate, derValue(certificate, 0, 0x30).start, 0x30).start;
  for (const tag of before) at = derValue(certificate, at, tag).end;
  return keyOfP256.test(certificate.toString("hex", at, derValue(certificate, at, 0x30).end));
}

/**
 * Returns where the content of the value at `at` starts and ends (X.690 §8.1). Throws RangeError for another tag, and for a value
 * without a length, in which OpenSSL could find another key than weft.
 */
function derValue(bytes: Buffer, at: number, tag: number): { readonly start: number; readonly end: number } {
  if (bytes[at] !== tag) throw new RangeError(`expected DER tag ${tag} at offset ${at}`);
  const first = bytes.readUInt8(at + 1);
  if (first < 0x80) return { start: at + 2, end: at + 2 + first };
  const start = at + 2 + (first - 0x80);
  return { start, end: start + bytes.readUIntBE(at + 2, first - 0x80) }; // it throws for a length of no bytes
}
