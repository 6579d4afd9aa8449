import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Inbox } from "../../../src/cluster/questions/inbox.ts";
import { newId } from "../../../src/core/index.ts";
import { everythingOf } from "../../api/fake-service.ts";
import { seededRandom, TestClock } from "../../cnm/deterministic.ts";

test("an endless question to no node waits for one that joins, and any other question ends", async () => {
  for (const [isOpen, expected] of [
    [true, ["hello"]],
    [false, []],
  ] as const) {
    const inbox = new Inbox(z.string(), new TestClock(), [], { isOpen, limits: undefined });
    const parts = everythingOf(inbox.read(Number.POSITIVE_INFINITY, new AbortController().signal));
    inbox.take(newId(seededRandom("node")), { Items: ["hello"], Last: true });
    assert.deepEqual(
      (await parts).flatMap(({ items }) => items),
      expected,
    );
  }
});
