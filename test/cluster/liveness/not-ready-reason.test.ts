import assert from "node:assert/strict";
import { test } from "node:test";
import { notReadyReasonOf } from "../../../src/cluster/liveness/not-ready-reason.ts";
import { WeftError } from "../../../src/core/index.ts";

test("reports a node as not ready if it can't write to disk or stay in sync with the managers", () => {
  const healthy = {
    freeBytes: 2 ** 20,
    saveFailure: undefined,
    infoFailure: undefined,
    streamFailure: undefined,
    streamDownMs: 8000,
    heartbeatTimeout: 8000,
  };
  const full = new WeftError("DISK_FULL", "no room");
  const cases = [
    [{}, /^$/],
    [{ streamFailure: full }, /^$/],
    [{ infoFailure: full }, /^$/],
    [
      { infoFailure: new WeftError("INVALID_REQUEST", "taken") },
      /node info on the managers is out of date: taken$/,
    ],
    [{ freeBytes: 2 ** 20 - 1 }, /^disk is full/],
    [{ saveFailure: full }, /^disk is full/],
    [{ saveFailure: new Error("x".repeat(600)) }, /^cannot save cluster state: x{473}$/],
    [
      { streamDownMs: 8001, streamFailure: new Error("cut") },
      /^cannot sync cluster state from the managers: cut$/,
    ],
  ] as const;
  for (const [condition, text] of cases) assert.match(notReadyReasonOf({ ...healthy, ...condition }), text);
});
