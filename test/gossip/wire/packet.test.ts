import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import {
  bodyOf,
  decodeCompound,
  type Envelope,
  encodeCompound,
  Keyring,
  labelOf,
  openPacket,
  packetRoom,
  wrapPacket,
} from "../../../src/gossip/wire/index.ts";

const plainEnvelope: Envelope = {
  label: labelOf(""),
  skipInboundLabelCheck: false,
  keyring: undefined,
  verifyIncoming: true,
  verifyOutgoing: true,
  sealVersion: 1,
};
const ring = new Keyring([Buffer.alloc(32, 1)]);
const message = Buffer.from("\x08hello");

/** All combinations of wrapping options. */
const envelopes = fc.record({
  label: fc.constantFrom(labelOf(""), labelOf("lab")),
  skipInboundLabelCheck: fc.constant(false),
  keyring: fc.constantFrom(undefined, ring),
  verifyIncoming: fc.boolean(),
  verifyOutgoing: fc.constant(true),
  sealVersion: fc.constantFrom<0 | 1>(0, 1),
});

test("a packet survives wrapping and opening, and stays within its budget", () => {
  fc.assert(
    fc.property(
      envelopes,
      fc.uint8Array({ minLength: 1, maxLength: 1300 }),
      fc.boolean(),
      (envelope, bytes, crc) => {
        const sent = Buffer.concat([Buffer.of(8), bytes]);
        const packet = wrapPacket(envelope, bodyOf(sent), crc);
        assert.ok(packet.length <= sent.length + 1400 - packetRoom(envelope, 1400) + (crc ? 5 : 0));
        const opened = openPacket(envelope, packet);
        assert.ok(opened.refused === undefined);
        assert.deepEqual(Buffer.from(opened.message), sent);
      },
    ),
  );
});

test("a keyring refuses plain and foreign packets unless verifyIncoming is off", () => {
  const secure = { ...plainEnvelope, keyring: ring };
  const foreign = { ...plainEnvelope, keyring: new Keyring([Buffer.alloc(32, 2)]) };
  const plain = wrapPacket(plainEnvelope, bodyOf(message), false);
  assert.deepEqual(openPacket(secure, plain), { refused: "undecryptable" });
  assert.deepEqual(openPacket(secure, wrapPacket(foreign, bodyOf(message), false)), {
    refused: "undecryptable",
  });
  assert.deepEqual(openPacket({ ...secure, verifyIncoming: false }, plain), { message });
  const notYet = { ...secure, verifyOutgoing: false };
  assert.deepEqual(wrapPacket(notYet, bodyOf(message), false), plain);
});

test("packets with another label or without a label are refused", () => {
  const lab = { ...plainEnvelope, label: labelOf("lab") };
  assert.deepEqual(openPacket(lab, wrapPacket(plainEnvelope, bodyOf(message), false)), { refused: "label" });
  assert.deepEqual(openPacket(plainEnvelope, wrapPacket(lab, bodyOf(message), false)), { refused: "label" });
  assert.deepEqual(openPacket(lab, Buffer.of(244, 0, 1)), { refused: "label" });
  assert.deepEqual(openPacket(lab, Buffer.of(244, 9, 1)), { refused: "label" });
  const skips = { ...lab, skipInboundLabelCheck: true };
  assert.deepEqual(openPacket(skips, wrapPacket(plainEnvelope, bodyOf(message), false)), { message });
  assert.deepEqual(openPacket(skips, wrapPacket(lab, bodyOf(message), false)), { refused: "label" });
});

test("the CRC detects a changed packet", () => {
  const packet = wrapPacket(plainEnvelope, bodyOf(message), true);
  packet[7] = (packet[7] ?? 0) ^ 4;
  assert.deepEqual(openPacket(plainEnvelope, packet), { refused: "crc" });
});

test("a truncated compound yields its complete messages", () => {
  const compound = encodeCompound([Buffer.from("one"), Buffer.from("two"), Buffer.from("three")]);
  const parts: string[] = [];
  const cut = decodeCompound(compound, 1, compound.length - 1, (start, end) =>
    parts.push(compound.toString("utf8", start, end)),
  );
  assert.deepEqual([parts, cut], [["one", "two"], 1]);
  assert.throws(() => decodeCompound(Buffer.of(9, 0, 1), 0, 3, () => {}), /3 bytes/);
});
