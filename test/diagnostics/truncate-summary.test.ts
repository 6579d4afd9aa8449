import assert from "node:assert/strict";
import { test } from "node:test";
import { truncateSummary } from "../../src/diagnostics/truncate-summary.ts";
import { sampleSummary } from "../api/fake-service.ts";

test("truncates oversized commands and labels in a container listing", () => {
  const huge = "x".repeat(600_000);
  const many = Object.fromEntries(Array.from({ length: 9000 }, (_, at) => [`label${at}`, ""]));
  for (const fields of [{ Command: huge }, { Labels: { [huge]: "" } }, { Labels: many }])
    assert.ok(JSON.stringify(truncateSummary({ ...sampleSummary, ...fields })).length < 21_000);
  assert.deepEqual(truncateSummary({ ...sampleSummary, Labels: { huge, role: "db" } }).Labels, {
    role: "db",
    "weft.omitted-labels": "1",
  });
  assert.equal(
    truncateSummary({ ...sampleSummary, Labels: { ...many, owner: "alice and bob" } }).Labels.owner,
    "alice and bob",
  );
  assert.deepEqual(truncateSummary(sampleSummary), sampleSummary);
});
