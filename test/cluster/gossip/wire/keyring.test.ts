import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { Keyring, sealOverhead } from "../../../../src/cluster/gossip/wire/index.ts";
import { isWeftError } from "../../../../src/core/index.ts";

const key = (length: number, fill: number) => Buffer.alloc(length, fill);
const none = Buffer.alloc(0);
const refused = (error: unknown) => isWeftError(error, "GOSSIP_KEY");

test("every keyring with the key decrypts, but only with the same authenticated data", () => {
  const sizes = fc.constantFrom(16, 24, 32);
  fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 2000 }),
      fc.uint8Array({ maxLength: 40 }),
      sizes,
      (plain, bound, size) => {
        const sender = new Keyring([key(size, 1)]);
        const receiver = new Keyring([key(32, 9), key(16, 8), key(size, 1)]);
        const sealed = sender.seal(plain, bound).subarray(bound.length);
        assert.equal(sealed.length - plain.length, sealOverhead);
        assert.deepEqual(receiver.open(sealed, bound), Buffer.from(plain));
        assert.equal(receiver.open(sealed, Buffer.concat([bound, Buffer.of(1)])), undefined);
      },
    ),
  );
});

test("changed data and data of an unknown key are refused", () => {
  const ring = new Keyring([key(16, 1)]);
  const sealed = ring.seal(Buffer.from("hello"));
  for (let at = 0; at < sealed.length; at++) {
    const changed = Buffer.from(sealed);
    changed[at] = (changed[at] ?? 0) ^ 1;
    assert.equal(ring.open(changed, none), undefined, `byte ${at}`);
  }
  assert.equal(new Keyring([key(16, 2)]).open(sealed, none), undefined);
  for (let end = 0; end < sealed.length; end++)
    assert.equal(ring.open(sealed.subarray(0, end), none), undefined);
});

test("keys are installed, used and removed, but not the primary key", () => {
  const ring = new Keyring([key(16, 1)]);
  ring.install(key(16, 2));
  ring.install(key(16, 2));
  assert.deepEqual(ring.keys.length, 2);
  assert.throws(() => ring.use(key(16, 3)), refused);
  assert.throws(() => ring.remove(key(16, 1)), refused);
  ring.use(key(16, 2));
  assert.deepEqual(Buffer.from(ring.primary), key(16, 2));
  const sealedBefore = new Keyring([key(16, 1)]).seal(Buffer.from("late"));
  assert.equal(ring.open(sealedBefore, none)?.toString(), "late"); // the old key still decrypts
  ring.remove(key(16, 1));
  ring.remove(key(16, 1));
  assert.equal(ring.open(sealedBefore, none), undefined);
});

test("a keyring refuses keys of a wrong length, and needs one", () => {
  for (const length of [0, 15, 17, 33]) assert.throws(() => new Keyring([key(length, 1)]), refused);
  assert.throws(() => new Keyring([]), refused);
});

test("nonces do not repeat", () => {
  const ring = new Keyring([key(16, 1)]);
  const nonces = new Set<string>();
  for (let i = 0; i < 1000; i++) nonces.add(ring.seal(none).subarray(1, 13).toString("hex"));
  assert.equal(nonces.size, 1000);
});
