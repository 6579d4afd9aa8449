import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { z } from "zod";
import {
  AddressText,
  arrayOf,
  IdText,
  InterfaceAddressText,
  MacText,
  MemoryStore,
  PrefixText,
  recordOf,
  Table,
} from "../../../src/core/store/index.ts";

const Pet = recordOf({
  kind: z.string(),
  age: z.number().default(0),
  toys: arrayOf(recordOf({ name: z.string() })),
});
const pets = new Table("pets", Pet, { kind: ({ kind }) => kind });
const pet = (kind: string, age = 1) => ({ kind, age, toys: [] });

async function storeWith(records: Readonly<Record<string, z.infer<typeof Pet>>>): Promise<MemoryStore> {
  const store = new MemoryStore();
  await store.transact((transaction) => {
    transaction.put("pets-of-others/x", 1);
    for (const [key, record] of Object.entries(records)) pets.put(transaction, key, record);
  });
  return store;
}

test("looks up a database table's records by key or key prefix", async () => {
  const store = await storeWith({ "b/1": pet("cat"), "a/2": pet("dog"), "a/1": pet("fish") });
  assert.deepEqual([pets.get(store, "a/2"), pets.get(store, "a")], [pet("dog"), undefined]);
  assert.deepEqual([pets.has(store, "a/2"), pets.has(store, "a")], [true, false]);
  assert.deepEqual(pets.list(store), [pet("fish"), pet("dog"), pet("cat")]);
  assert.deepEqual([...pets.entries(store, "b/")], [["b/1", pet("cat")]]);
});

test("keeps indexes in sync with writes and leaves no stale index entries", async () => {
  const store = await storeWith({ "a/1": pet("cat"), "a/2": pet("cat", 2), "b/1": pet("catfish") });
  assert.deepEqual(pets.find(store, "kind", "cat"), [pet("cat"), pet("cat", 2)]);
  await store.transact((transaction) => pets.put(transaction, "a/1", pet("dog")));
  assert.deepEqual(
    [pets.find(store, "kind", "cat"), pets.find(store, "kind", "dog")],
    [[pet("cat", 2)], [pet("dog")]],
  );
  await store.transact((transaction) => pets.deleteAll(transaction, "a/"));
  assert.deepEqual(pets.list(store), [pet("catfish")]);
  const deleted = await store.transact((transaction) => [1, 2].map(() => pets.delete(transaction, "b/1")));
  assert.deepEqual(deleted, [true, false]);
  assert.deepEqual([...store.range("")], [{ key: "pets-of-others/x", value: 1 }]);
});

const oddKeys = [
  ...["/données", "/donn\x7f00e9es", "/donn%C3%A9es", "a\n\0", "\ud800", "\ud801", "\ufffd", "😀", "/", ""],
  ...["x", "é", "é/"].flatMap((unit) => ["1", "2"].map((end) => unit.repeat(5000) + end)),
];

test("keeps any two strings apart, as keys and as index values", async () => {
  const store = await storeWith(Object.fromEntries(oddKeys.map((key) => [key, pet(key)])));
  for (const key of oddKeys)
    assert.deepEqual([pets.get(store, key), pets.find(store, "kind", key)], [pet(key), [pet(key)]]);
  await store.transact((transaction) => pets.deleteAll(transaction));
  assert.deepEqual([...store.range("")], [{ key: "pets-of-others/x", value: 1 }]);
});

test("stores printable keys and index values as they are", async () => {
  const key = "a/%41 #~\\".padEnd(500, "x");
  const stored = Array.from((await storeWith({ [key]: pet("%2F#") })).range(""), (entry) => entry.key);
  assert.deepEqual(stored, [`indexes/pets/kind/%2F#/${key}`, "pets-of-others/x", `pets/${key}`]);
});

test("lists and watches any key, or an alias for it if it is long", async () => {
  const unit = fc.constantFrom("a", "0", "/", "é", "\x7f", "\ud800");
  const [short, long] = [100, 400].map((maxLength) => fc.string({ unit, maxLength, size: "max" }));
  const property = fc.asyncProperty(short, long, async (prefix, rest) => {
    const [store, key, watched] = [new MemoryStore(), prefix + rest, []];
    pets.watch(store, (keys) => watched.push(...keys));
    await store.transact((transaction) => pets.put(transaction, key, pet("cat")));
    const [listed] = pets.entries(store, prefix).keys();
    assert.deepEqual([watched, pets.get(store, listed)], [[listed], pet("cat")]);
    assert.ok(key.length <= 113 ? listed === key : listed.startsWith(prefix));
  });
  await fc.assert(property, { seed: 1, numRuns: 300 });
});

test("refuses a prefix that could match the wrong long keys", () => {
  assert.throws(() => pets.list(new MemoryStore(), "x".repeat(501)), { code: "INTERNAL" });
});

test("updating a non-indexed field does not rewrite the index", async () => {
  const store = await storeWith({ rex: pet("dog") });
  const seen: (readonly string[])[] = [];
  pets.watch(store, (keys) => seen.push(keys));
  store.watch("", ({ writes }) => seen.push(writes.map(({ key }) => key)));
  await store.transact((transaction) => pets.put(transaction, "rex", pet("dog", 2)));
  assert.deepEqual(seen, [["rex"], ["pets/rex"]]);
});

test("fills in defaults for missing fields and preserves unknown fields", async () => {
  const store = new MemoryStore();
  const newer = { kind: "cat", age: 1, color: "grey", toys: [{ name: "ball", size: 3 }] };
  await store.transact((transaction) => {
    transaction.put("pets/newer", newer);
    transaction.put("pets/older", { kind: "dog", toys: [] });
  });
  assert.deepEqual(pets.list(store), [newer, pet("dog", 0)]);
});

test("the error for an invalid record names the key and field but not the value", async () => {
  const store = new MemoryStore();
  await store.transact((transaction) =>
    transaction.put("pets/rex", { ...pet("dog"), toys: [{ name: ["secret"] }], x: 1 }),
  );
  const message =
    "cannot read record pets/rex because field toys.0.name is invalid. Use the weft version that wrote it, or restore from a backup";
  for (const read of [() => pets.get(store, "rex"), () => pets.list(store), () => pets.entries(store)])
    assert.throws(read, { code: "STORE", message });
});

for (const [schema, valid, invalid] of [
  [IdText, ["a".repeat(64)], ["a".repeat(63), 7]],
  [AddressText, ["10.0.0.1", "fd00::1"], ["10.0.0", "10.0.0.0/8", ["10.0.0.1"]]],
  [PrefixText, ["10.0.0.0/8", "fd00::/128"], ["10.0.0.0", "x/8", "10.0.0.0/x"]],
  [InterfaceAddressText, ["10.0.0.7/8"], ["10.0.0.7"]],
  [MacText, ["02:42:0a:00:00:01"], ["02:42:0a:00:00", "02:42:0A:00:00:01"]],
] as const)
  test(`the schema for values like ${valid[0]} rejects malformed input`, () => {
    for (const text of valid) assert.ok(schema.safeParse(text).success, text);
    for (const text of invalid) assert.ok(!schema.safeParse(text).success, String(text));
  });

test("rejects a write that does not match the schema", async () => {
  const counts = new Table("counts", recordOf({ count: z.int() }));
  const store = new MemoryStore();
  const put = store.transact((transaction) => counts.put(transaction, "a", { count: 1.5 }));
  await assert.rejects(put, { code: "INVALID_OPTION", message: /^invalid value for count: / });
  assert.equal(store.revision, 0);
});
