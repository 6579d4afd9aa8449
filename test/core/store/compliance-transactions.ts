import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Store, StoreChange, Transaction } from "../../../src/core/store/index.ts";
import type { MakeStore } from "./store-compliance.ts";

/** Conformance tests for atomicity, isolation, revisions and closing. */
export function testTransactions(name: string, make: MakeStore, sharesCommits: boolean): void {
  describe(`${name}: transactions`, () => {
    test("a transaction sees its own writes, merged with existing entries in key order", async (t) => {
      const store = await make(t);
      await store.transact((tx) => {
        for (const key of ["b", "d", "f"]) tx.put(key, "old");
      });
      await store.transact((tx) => {
        tx.put("a", "new");
        tx.put("d", "new");
        tx.put("g", "new");
        assert.equal(tx.delete("f"), true);
        assert.equal(tx.get("f"), undefined);
        assert.equal(tx.get("d"), "new");
        assert.deepEqual(entriesOf(tx), { a: "new", b: "old", d: "new", g: "new" });
        tx.put("f", "again");
        assert.deepEqual(Object.keys(entriesOf(tx)), ["a", "b", "d", "f", "g"]);
      });
      assert.deepEqual(entriesOf(store), { a: "new", b: "old", d: "new", f: "again", g: "new" });
    });

    test("allows modifying entries while iterating over a range", async (t) => {
      const store = await make(t);
      await store.transact((tx) => {
        for (let i = 0; i < 100; i++) tx.put(`k${i}`, i);
      });
      await store.transact((tx) => {
        for (const { key, value } of tx.range("k")) {
          tx.delete(key);
          tx.put(`moved/${key}`, value);
        }
      });
      assert.equal([...store.range("k")].length, 0);
      assert.equal([...store.range("moved/")].length, 100);
    });

    test("a transaction's writes become visible atomically on commit", async (t) => {
      const store = await make(t);
      const commit = store.transact((tx) => {
        tx.put("a", 1);
        tx.put("b", 1);
      });
      assert.deepEqual(entriesOf(store), {});
      await commit;
      assert.deepEqual(entriesOf(store), { a: 1, b: 1 });
    });

    test("rolls back a transaction that throws without affecting concurrent ones", async (t) => {
      const store = await make(t);
      const seen: StoreChange[] = [];
      store.watch("", (change) => seen.push(change));
      const failure = new Error("no");
      const results = await Promise.allSettled([
        store.transact((tx) => tx.put("a", 1)),
        store.transact((tx) => {
          tx.put("a", 2);
          tx.put("b", 2);
          throw failure;
        }),
        store.transact((tx) => [tx.get("a"), tx.get("b"), tx.put("c", 3)]),
      ]);
      assert.equal(results[0]?.status, "fulfilled");
      assert.deepEqual(results[1], { status: "rejected", reason: failure });
      assert.deepEqual(results[2], { status: "fulfilled", value: [1, undefined, undefined] });
      assert.deepEqual(entriesOf(store), { a: 1, c: 3 });
      if (!sharesCommits) assert.equal(store.revision, 2);
      assert.deepEqual(
        seen.flatMap((change) => change.writes),
        [
          { key: "a", value: 1 },
          { key: "c", value: 3 },
        ],
      );
    });

    test("rolls back a transaction that throws undefined", async (t) => {
      const store = await make(t);
      const nothing = store.transact((tx) => {
        tx.put("a", 1);
        throw undefined;
      });
      assert.deepEqual(await Promise.allSettled([nothing]), [{ status: "rejected", reason: undefined }]);
      assert.equal(store.get("a"), undefined);
    });

    test("loses no concurrent increments", async (t) => {
      const store = await make(t);
      const values = await Promise.all(
        Array.from({ length: 500 }, (_, i) =>
          store
            .transact((tx) => {
              const next = Number(tx.get("n") ?? 0) + 1;
              tx.put("n", next);
              if (i % 10 === 3) throw new Error("rolled back");
              return next;
            })
            .catch(() => 0),
        ),
      );
      assert.equal(store.get("n"), 450);
      assert.deepEqual(
        values.filter((v) => v > 0),
        Array.from({ length: 450 }, (_, i) => i + 1),
      );
      assert.ok(sharesCommits ? store.revision < 10 : store.revision === 450, `${store.revision} commits`);
    });

    test("an afterWatchers transaction runs only after watchers have seen all earlier writes", async (t) => {
      const store = await make(t);
      let lastSeen: unknown;
      store.watch("n", ({ writes }) => {
        lastSeen = writes[0]?.value;
      });
      const rounds = [1, 2, 3].flatMap((n) => [
        store.transact((tx) => tx.put("n", n)),
        store.transact((tx) => assert.equal(tx.get("n"), lastSeen), { afterWatchers: true }),
      ]);
      await Promise.all(rounds);
    });

    test("increments the revision only for commits that write", async (t) => {
      const store = await make(t);
      assert.equal(store.revision, 0);
      await store.transact((tx) => tx.put("a", 1));
      assert.equal(store.revision, 1);
      await store.transact((tx) => tx.get("a"));
      await store.transact((tx) => tx.delete("b"));
      await store.transact((tx) => {
        tx.put("c", 1);
        tx.delete("c");
      });
      assert.equal(store.revision, 1);
      await store.transact((tx) => tx.delete("a"));
      assert.equal(store.revision, 2);
    });

    test("rejects an async callback and any writes it makes later", async (t) => {
      const store = await make(t);
      let late: unknown;
      const asynchronous = store.transact(async (tx) => {
        tx.put("a", 1);
        await null;
        try {
          tx.put("b", 1);
        } catch (error) {
          late = error;
        }
      });
      await assert.rejects(asynchronous, { code: "INTERNAL", message: /synchronous/ });
      assert.deepEqual(entriesOf(store), {});
      assert.match(String(late), /after its callback returned/);
    });

    test("a transaction cannot be used after its callback returns", async (t) => {
      const store = await make(t);
      const leaked: Transaction = await store.transact((tx) => ({ ...methodsOf(tx) }));
      const expected = { code: "INTERNAL", message: /after its callback returned/ };
      for (const use of [() => leaked.get("a"), () => leaked.put("a", 1), () => leaked.delete("a")]) {
        assert.throws(use, expected);
      }
      assert.throws(() => leaked.range(""), expected);
    });

    test("rejects direct store access from inside a transaction", async (t) => {
      const store = await make(t);
      const expected = { code: "INTERNAL", message: /inside a transaction/ };
      await assert.rejects(
        store.transact(() => store.get("a")),
        expected,
      );
      await assert.rejects(
        store.transact(() => [...store.range("a")]),
        expected,
      );
      let inner: Promise<void> | undefined;
      await store.transact(() => {
        inner = assert.rejects(
          store.transact((tx) => tx.put("a", 1)),
          expected,
        );
      });
      await inner;
      await store.transact((tx) => tx.put("a", 2));
      assert.equal(store.get("a"), 2);
    });

    test("close() waits for pending commits and rejects later calls", async (t) => {
      const store = await make(t);
      const seen: unknown[] = [];
      store.watch("", ({ writes }) => seen.push(...writes.map(({ value }) => value)));
      const commits = [1, 2, 3].map((i) => store.transact((tx) => tx.put(`k${i}`, i)));
      const closed = store.close();
      await assert.rejects(
        store.transact((tx) => tx.put("late", 1)),
        { code: "STORE", message: /is closed/ },
      );
      await closed;
      await Promise.all(commits);
      assert.deepEqual(seen, [1, 2, 3]);
      const expected = { code: "STORE", message: /is closed/ };
      assert.throws(() => store.get("k1"), expected);
      assert.throws(() => store.range(""), expected);
      assert.throws(() => store.revision, expected);
      assert.throws(() => store.watch("", () => {}), expected);
      await store.close();
    });
  });
}

function entriesOf(reader: Pick<Store, "range">): Record<string, unknown> {
  return Object.fromEntries([...reader.range("")].map((entry) => [entry.key, entry.value]));
}

function methodsOf(tx: Transaction): Transaction {
  return {
    get: (key) => tx.get(key),
    range: (prefix) => tx.range(prefix),
    put: (key, value) => tx.put(key, value),
    delete: (key) => tx.delete(key),
  };
}
