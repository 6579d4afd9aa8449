import assert from "node:assert/strict";
import { createCipheriv, createHmac, X509Certificate } from "node:crypto";
import { Socket } from "node:net";
import { test } from "node:test";
import { TLSSocket } from "node:tls";
import { CertificateFilter, type RecordVerdict } from "../../src/api/certificate-filter.ts";
import { createCa } from "../../src/cluster/certificates/index.ts";
import { newId, systemClock, systemRandom } from "../../src/core/index.ts";

const honest = new X509Certificate((await createCa(newId(systemRandom), systemClock)).certificate).raw;
const secret = Buffer.alloc(48, 7);

const hex = (text: string) => Buffer.from(text, "hex");
const withLength = (bytes: number, ...parts: readonly Buffer[]) => {
  const [length, content] = [Buffer.alloc(bytes), Buffer.concat(parts)];
  length.writeUIntBE(content.length, 0, bytes);
  return Buffer.concat([length, content]);
};
const message = (type: number, ...parts: readonly Buffer[]) =>
  Buffer.concat([Buffer.of(type), withLength(3, ...parts)]);
const chain = (...certificates: readonly Buffer[]) =>
  message(
    11,
    hex("01aa"),
    withLength(3, ...certificates.flatMap((one) => [withLength(3, one), hex("0002ffff")])),
  );
const changed = (from: string, to: string) => hex(honest.toString("hex").replace(from, to));

/** Returns an encrypted record as RFC 8446 §5.2 has it, with three bytes of padding. */
function sealed(sequence: number, content: Buffer, type = 22): Buffer {
  const derive = (info: string, bytes: number) =>
    createHmac("sha384", secret).update(info, "latin1").digest().subarray(0, bytes);
  const nonce = derive("\x00\x0c\x08tls13 iv\x00\x01", 12);
  nonce.writeUInt8(nonce.readUInt8(11) ^ sequence, 11);
  const header = hex(`170303${(content.length + 20).toString(16).padStart(4, "0")}`);
  const cipher = createCipheriv("aes-256-gcm", derive("\x00\x20\x09tls13 key\x00\x01", 32), nonce).setAAD(
    header,
  );
  const body = cipher.update(Buffer.concat([content, Buffer.of(type, 0, 0, 0)]));
  return Buffer.concat([header, body, cipher.final(), cipher.getAuthTag()]);
}

function verdictsOf(
  records: readonly Buffer[],
  label = "CLIENT_HANDSHAKE_TRAFFIC_SECRET",
): readonly RecordVerdict[] {
  const socket = new TLSSocket(new Socket());
  const filter = new CertificateFilter(socket, "CLIENT", () => {});
  socket.emit("keylog", Buffer.from(`${label} 00 ${secret.toString("hex")}\n`));
  socket.destroy();
  return records.map((record) => filter.judge(record));
}

const otherCurve = changed("2a8648ce3d030107", "2a8648ce3d030106");
const honestKey = /3059301306072a86.{166}/.exec(honest.toString("hex"))?.[0] ?? assert.fail();

for (const [what, content, expected] of [
  ["no certificate", chain(), "pass"],
  ["two honest certificates", chain(honest, honest), "pass"],
  ["another curve", chain(otherCurve), "refuse"],
  ["an unsupported curve in the second certificate", chain(honest, otherCurve), "refuse"],
  ["an unsupported curve in the second message", Buffer.concat([message(8), chain(otherCurve)]), "refuse"],
  ["a compressed point", chain(changed("03420004", "03420002")), "refuse"],
  ["a valid key at the wrong offset", chain(Buffer.concat([otherCurve, hex(honestKey)])), "refuse"],
  [
    "no version field, which shifts the fields OpenSSL reads",
    chain(changed("a003020102", "0203020102")),
    "refuse",
  ],
  [
    "an indefinite-length value",
    chain(Buffer.concat([hex("3080"), honest.subarray(4), hex("0000")])),
    "refuse",
  ],
  ["a truncated certificate", chain(honest.subarray(0, 40)), "refuse"],
  ["a compressed certificate", message(25, honest), "refuse"],
] as const)
  test(`a handshake with ${what}: ${expected}`, () => {
    assert.deepEqual(verdictsOf([sealed(0, content)]), [expected]);
  });

test("a message in several records is judged before OpenSSL gets its end", () => {
  for (const [certificate, last] of [
    [honest, "pass"],
    [otherCurve, "refuse"],
  ] as const) {
    const whole = chain(certificate);
    const parts = [whole.subarray(0, 2), whole.subarray(2, -1), whole.subarray(-1)];
    assert.deepEqual(verdictsOf(parts.map((part, i) => sealed(i, part))), ["pass", "pass", last]);
  }
});

test("records wait for the sender's key, and are not read after the handshake", () => {
  const hello = hex("160303000101");
  assert.deepEqual(verdictsOf([hello, sealed(0, chain())], "SERVER_HANDSHAKE_TRAFFIC_SECRET"), [
    "pass",
    "wait",
  ]);
  assert.deepEqual(verdictsOf([sealed(0, hex("0228"), 21), sealed(1, hex("08"), 23)]), ["pass", "refuse"]);
  assert.deepEqual(verdictsOf([sealed(9, chain())]), ["refuse"]);
  assert.deepEqual(verdictsOf([sealed(0, message(20)), sealed(9, chain())]), ["pass", "pass"]);
});
