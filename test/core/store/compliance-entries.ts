import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import type { Store } from "../../../src/core/store/index.ts";
import type { MakeStore } from "./store-compliance.ts";

/** Conformance tests for reading and writing entries: keys, values, ordering and prefixes. */
export function testEntries(name: string, make: MakeStore): void {
  describe(`${name}: entries`, () => {
    test("get() returns the stored value until the key is deleted", async (t) => {
      const store = await make(t);
      assert.equal(store.get("a"), undefined);
      await store.transact((tx) => tx.put("a", { x: [1, "two", null, true] }));
      assert.deepEqual(store.get("a"), { x: [1, "two", null, true] });
      assert.equal(await store.transact((tx) => tx.delete("a")), true);
      assert.equal(await store.transact((tx) => tx.delete("a")), false);
      assert.equal(store.get("a"), undefined);
    });

    test("stores null, false, 0 and empty values", async (t) => {
      const store = await make(t);
      const values = [null, false, 0, "", {}, []];
      await store.transact((tx) => {
        for (const [i, value] of values.entries()) tx.put(`v${i}`, value);
      });
      assert.deepEqual(
        [...store.range("v")].map((e) => e.value),
        values,
      );
    });

    test("round-trips any JSON value", async (t) => {
      const store = await make(t);
      await fc.assert(
        fc.property(fc.jsonValue(), async (value) => {
          await store.transact((tx) => tx.put("k", value));
          // JSON.stringify turns -0 into 0, and deepEqual distinguishes the two.
          assert.deepEqual(store.get("k"), JSON.parse(JSON.stringify(value)));
        }),
        { seed: 7, numRuns: 100 },
      );
    });

    test("round-trips a 1 MiB value and unusual Unicode characters", async (t) => {
      const store = await make(t);
      const value = { long: "0123456789abcdef".repeat(65_536), text: "é 漢 \u{1f9f6} \ud800 \u0000 \u2028" };
      await store.transact((tx) => tx.put("k", value));
      assert.deepEqual(store.get("k"), value);
    });

    test("mutating a value after put() or get() does not affect the store", async (t) => {
      const store = await make(t);
      const value = { list: [1] };
      await store.transact((tx) => {
        tx.put("k", value);
        value.list.push(2);
      });
      value.list.push(3);
      const read = store.get("k");
      assert.deepEqual(read, { list: [1] });
      Reflect.set(read as object, "list", []); // Reflect.set because the object may be frozen
      assert.deepEqual(store.get("k"), { list: [1] });
    });

    test("range() returns keys matching the prefix in byte order", async (t) => {
      const store = await make(t);
      const keys = [
        "a",
        "a ",
        "a/",
        "a/1",
        "a/10",
        "a/2",
        "a/~",
        "a0",
        "aB",
        "a~",
        "a~~",
        "b",
        "B",
        "~",
        " ",
      ];
      await store.transact((tx) => {
        for (const key of keys) tx.put(key, key);
      });
      const sorted = [...keys].sort((x, y) => Buffer.compare(Buffer.from(x), Buffer.from(y)));
      for (const prefix of ["", "a", "a/", "a/1", "a~", "~", " ", "b", "c", "a/1/"]) {
        const expected = sorted.filter((key) => key.startsWith(prefix));
        assert.deepEqual(keysOf(store, prefix), expected, `prefix ${JSON.stringify(prefix)}`);
      }
    });

    test("range() respects order and limit after thousands of inserts and deletes", async (t) => {
      const store = await make(t);
      const keys = Array.from({ length: 3000 }, (_, i) => `k/${(i * 7919) % 3000}`);
      const isDeleted = (key: string) => key.startsWith("k/1") || key.endsWith("7");
      await store.transact((tx) => {
        for (const key of keys) tx.put(key, 1);
      });
      await store.transact((tx) => {
        for (const key of keys.filter(isDeleted)) tx.delete(key);
      });
      const left = keys.filter((key) => !isDeleted(key)).sort();
      for (const prefix of ["", "k/1", "k/2", "k/29", "k/999"])
        assert.deepEqual(
          keysOf(store, prefix),
          left.filter((key) => key.startsWith(prefix)),
        );
      assert.deepEqual(
        Array.from(store.range("k/", 700), ({ key }) => key),
        left.slice(0, 700),
      );
    });

    test("later writes do not change the result of range()", async (t) => {
      const store = await make(t);
      await store.transact((tx) => {
        for (const key of ["a", "b", "c"]) tx.put(key, 1);
      });
      const range = store.range("");
      await store.transact((tx) => tx.delete("b"));
      assert.deepEqual(
        [...range].map((e) => e.key),
        ["a", "b", "c"],
      );
      assert.deepEqual(keysOf(store, ""), ["a", "c"]);
    });

    test("every method rejects invalid keys", async (t) => {
      const store = await make(t);
      const bad = {
        "": /empty/,
        ["x".repeat(1501)]: /length 1501 exceeds/,
        "a\n": /printable/,
        é: /printable/,
      };
      for (const [key, message] of Object.entries(bad)) {
        const error = { code: "INTERNAL", message };
        assert.throws(() => store.get(key), error);
        await assert.rejects(
          store.transact((tx) => tx.put(key, 1)),
          error,
        );
        await assert.rejects(
          store.transact((tx) => tx.get(key)),
          error,
        );
        await assert.rejects(
          store.transact((tx) => tx.delete(key)),
          error,
        );
        if (key === "") continue;
        assert.throws(() => store.range(key), error);
        assert.throws(() => store.watch(key, () => {}), error);
        await assert.rejects(
          store.transact((tx) => tx.range(key)),
          error,
        );
      }
      const longest = "\x7f".repeat(1500);
      await store.transact((tx) => tx.put(longest, 1));
      assert.equal(store.get(longest), 1);
    });

    test("rejects non-JSON values and reports the path to the offending field", async (t) => {
      const store = await make(t);
      const cyclic: Record<string, unknown> = {};
      cyclic.self = cyclic;
      const bad: readonly (readonly [unknown, RegExp])[] = [
        [undefined, /for k: .*undefined/],
        [{ a: [1, Number.NaN] }, /at a\.1: .*NaN/],
        [[Number.POSITIVE_INFINITY], /at 0: .*Infinity/],
        [{ n: 1n }, /at n: .*bigint/],
        [[undefined], /at 0: .*undefined/],
        [new Array(1), /at 0: .*undefined/],
        [() => 1, /function/],
        [Symbol("s"), /symbol/],
        [{ at: new Date(0) }, /at at: .*Date/],
        [new Map(), /Map/],
        [new Uint8Array(1), /Uint8Array/],
        [cyclic, /nested this deeply/],
      ];
      for (const [value, message] of bad) {
        await assert.rejects(
          store.transact((tx) => tx.put("k", value)),
          { code: "INTERNAL", message },
        );
      }
      assert.equal(store.get("k"), undefined);
      await store.transact((tx) => tx.put("k", { left: undefined, kept: 1 }));
      assert.deepEqual(store.get("k"), { kept: 1 });
    });
  });
}

function keysOf(store: Store, prefix: string): string[] {
  return [...store.range(prefix)].map((entry) => entry.key);
}
