import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { shapeOf } from "./shape.ts";
import { differences, formatSnapshot, frozenViolations, parseSnapshot, type Snapshot } from "./snapshot.ts";

const Beat = z.object({
  Run: z.string(),
  Reason: z.enum(["restart", "shutdown"]),
  Warning: z.string().optional(),
  Backend: z.strictObject({ weight: z.number() }),
});

function snapshotOf(body: z.ZodType, isFrozen = true): Snapshot {
  return { "route beat": { isFrozen, shape: shapeOf({ body }, { showsStrict: true }) } };
}

test("reads back what it writes", () => {
  const snapshot = { ...snapshotOf(Beat), "route empty": { isFrozen: false, shape: {} } };
  assert.deepEqual(parseSnapshot(formatSnapshot(snapshot)), snapshot);
});

test("reports a renamed object once, without its fields", () => {
  const renamed = Beat.omit({ Backend: true }).extend({ Target: Beat.shape.Backend, Run: z.number() });
  assert.deepEqual(differences(snapshotOf(Beat), snapshotOf(renamed)), [
    "route beat: removed body.Backend (strict object)",
    "route beat: changed body.Run from string to number",
    "route beat: added body.Target (strict object)",
  ]);
});

test("reports only the values of a long enum that differ", () => {
  const [before, after] = ["abcde", "abcdef"].map((letters) => snapshotOf(z.enum([...letters])));
  assert.deepEqual(differences(before, after), ['route beat: changed body from … to "f" | …']);
});

test("lets a frozen format gain optional fields, which still count as differences", () => {
  const extended = Beat.extend({
    Etcd: z.object({ Version: z.string() }).optional(),
    Load: z.int().default(0),
  });
  assert.deepEqual(frozenViolations(snapshotOf(Beat), snapshotOf(extended)), []);
  assert.equal(differences(snapshotOf(Beat), snapshotOf(extended)).length, 2);
});

for (const [change, after, expected] of [
  ["a new required field", snapshotOf(Beat.extend({ Load: z.int() })), /added body\.Load/],
  ["a removed optional field", snapshotOf(Beat.omit({ Warning: true })), /removed body\.Warning/],
  ["a field that became optional", snapshotOf(Beat.partial({ Run: true })), /changed body\.Run/],
  [
    "a new enum value",
    snapshotOf(Beat.extend({ Reason: z.enum(["restart", "shutdown", "crash"]) })),
    /Reason/,
  ],
  ["rejecting unknown fields", snapshotOf(Beat.strict()), /changed body from object to strict object/],
  [
    "a new optional field in a strict object",
    snapshotOf(Beat.extend({ Backend: Beat.shape.Backend.extend({ zone: z.string().optional() }) })),
    /added body\.Backend\.zone/,
  ],
  ["unfreezing", snapshotOf(Beat, false), /must stay frozen/],
  ["removal", {}, /route beat: removed/],
] as const)
  test(`protects a frozen format from ${change}`, () =>
    assert.match(frozenViolations(snapshotOf(Beat), after).join("\n"), expected));

test("lets other formats change in a new version", () =>
  assert.deepEqual(frozenViolations(snapshotOf(Beat, false), {}), []));

test("compares a newly frozen format with the versions before it was frozen", () => {
  const before = snapshotOf(Beat, false);
  assert.deepEqual(frozenViolations(before, snapshotOf(Beat)), []);
  assert.deepEqual(differences(before, snapshotOf(Beat)), ["route beat: became frozen"]);
  assert.equal(frozenViolations(before, snapshotOf(Beat.omit({ Run: true }))).length, 1);
});
