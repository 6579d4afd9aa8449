import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { abortOnDispose } from "../../src/core/index.ts";

test("aborts at the end of the block and leaves no listener on the parent", () => {
  const parent = new AbortController().signal;
  const work = () => {
    using done = abortOnDispose(parent);
    assert.ok(!done.signal.aborted);
    return done.signal;
  };
  assert.ok(work().aborted);
  assert.deepEqual([parent.aborted, getEventListeners(parent, "abort")], [false, []]);
});

test("aborts when the parent does", () => {
  const parent = new AbortController();
  using done = abortOnDispose(parent.signal);
  parent.abort();
  assert.ok(done.signal.aborted);
});
