import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import {
  bodyOf,
  decodeCompound,
  encodeCompound,
  Keyring,
  openPacket,
  packetRoom,
  wrapPacket,
} from "../../../../src/cluster/gossip/wire/index.ts";

const ring = new Keyring([Buffer.alloc(32, 1)]);
const message = Buffer.from("\x08hello");

test("a packet survives wrapping and opening, and stays within its budget", () => {
  fc.assert(
    fc.property(
      fc.constantFrom(undefined, ring),
      fc.uint8Array({ minLength: 1, maxLength: 1300 }),
      fc.boolean(),
      (keyring, bytes, crc) => {
        const sent = Buffer.concat([Buffer.of(8), bytes]);
        const packet = wrapPacket(keyring, bodyOf(sent), crc);
        assert.ok(packet.length <= sent.length + 1400 - packetRoom(keyring, 1400) + (crc ? 5 : 0));
        const opened = openPacket(keyring, packet);
        assert.ok(opened.refused === undefined);
        assert.deepEqual(Buffer.from(opened.message), sent);
      },
    ),
  );
});

test("a keyring refuses plain and foreign packets", () => {
  for (const sender of [undefined, new Keyring([Buffer.alloc(32, 2)])])
    assert.deepEqual(openPacket(ring, wrapPacket(sender, bodyOf(message), false)), {
      refused: "undecryptable",
    });
});

test("the CRC detects a changed packet", () => {
  const packet = wrapPacket(undefined, bodyOf(message), true);
  packet[7] = (packet[7] ?? 0) ^ 4;
  assert.deepEqual(openPacket(undefined, packet), { refused: "crc" });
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
