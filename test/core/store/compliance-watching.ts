import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { StoreChange } from "../../../src/core/store/index.ts";
import type { MakeStore } from "./store-compliance.ts";

/** Conformance tests for the content and timing of watch notifications. */
export function testWatching(name: string, make: MakeStore, sharesCommits: boolean): void {
  describe(`${name}: watching`, () => {
    test("notifies a watcher only of keys matching its prefix", async (t) => {
      const store = await make(t);
      const changes: StoreChange[] = [];
      store.watch("a/", (change) => changes.push(change));
      await store.transact((tx) => tx.put("a/1", { v: 1 }));
      await store.transact((tx) => tx.put("b/1", 1));
      await store.transact((tx) => {
        tx.put("a/2", 2);
        tx.put("a", 2);
        tx.put("b/2", 2);
        tx.delete("a/1");
      });
      assert.deepEqual(
        changes.map((c) => c.revision),
        [1, 3],
      );
      assert.deepEqual(changes[0]?.writes, [{ key: "a/1", value: { v: 1 } }]);
      assert.deepEqual(
        new Set(changes[1]?.writes),
        new Set([
          { key: "a/2", value: 2 },
          { key: "a/1", value: undefined },
        ]),
      );
    });

    test("reports only the last write to a key within a transaction", async (t) => {
      const store = await make(t);
      const changes: StoreChange[] = [];
      store.watch("", (change) => changes.push(change));
      await store.transact((tx) => {
        tx.put("a", 1);
        tx.put("a", 2);
        tx.put("gone", 1);
        tx.delete("gone");
      });
      assert.deepEqual(changes, [{ revision: 1, writes: [{ key: "a", value: 2 }] }]);
    });

    test("watchers are called in revision order, before the transaction resolves", async (t) => {
      const store = await make(t);
      const log: string[] = [];
      store.watch("", ({ writes }) => {
        for (const { key, value } of writes) assert.ok(Number(store.get(key)) >= Number(value));
        log.push(`told ${writes[0]?.value}`);
      });
      await Promise.all(
        [1, 2, 3, 4].map(async (i) => {
          await store.transact((tx) => tx.put("n", i));
          log.push(`done ${i}`);
        }),
      );
      const seen = log.filter((line) => line.startsWith("told"));
      assert.deepEqual(seen, sharesCommits ? seen.toSorted() : ["told 1", "told 2", "told 3", "told 4"]);
      for (const i of [1, 2, 3, 4]) {
        const before = log.slice(0, log.indexOf(`done ${i}`));
        assert.ok(before.some((line) => line.startsWith("told") && line >= `told ${i}`));
      }
    });

    test("a listener that mutates a value does not affect other listeners", async (t) => {
      const store = await make(t);
      const seen: unknown[] = [];
      for (let i = 0; i < 2; i++) {
        store.watch("", ({ writes }) => {
          const value = writes[0]?.value;
          assert.ok(Array.isArray(value));
          seen.push([...value]);
          Reflect.set(value, 1, "spoiled"); // may be frozen
        });
      }
      await store.transact((tx) => tx.put("a", [1]));
      assert.deepEqual(seen, [[1], [1]]);
      assert.deepEqual(store.get("a"), [1]);
    });

    test("notifies a watcher only while it is subscribed", async (t) => {
      const store = await make(t);
      const revisions: number[] = [];
      await store.transact((tx) => tx.put("a", 1));
      const stop = store.watch("", (change) => revisions.push(change.revision));
      await store.transact((tx) => tx.put("a", 2));
      stop();
      stop();
      await store.transact((tx) => tx.put("a", 3));
      assert.deepEqual(revisions, [2]);
    });

    test("a watcher that reads from a closing store does not cause an uncaught error", async (t) => {
      const store = await make(t);
      store.watch("", () => store.get("a"));
      await Promise.all([store.transact((tx) => tx.put("a", 1)), store.close()]);
    });

    test("a watcher may start a transaction", async (t) => {
      const store = await make(t);
      let response: Promise<unknown> | undefined;
      store.watch("request", () => {
        response = store.transact((tx) => tx.put("response", tx.get("request")));
      });
      await store.transact((tx) => tx.put("request", 42));
      await response;
      assert.equal(store.get("response"), 42);
    });
  });
}
