import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { listOf } from "../../../src/cluster/protocol.ts";
import {
  AddressText,
  arrayOf,
  IdText,
  mapOf,
  recordOf,
  withoutLimits,
} from "../../../src/core/store/index.ts";
import { shapeOf } from "./shape.ts";
import { interfaceIn } from "./sources.ts";

test("describes each field by its path", () => {
  const task = recordOf({
    id: IdText,
    state: z.enum(["running", "failed"]),
    exit: z.number().nullable().optional(),
    ports: arrayOf(z.tuple([z.number(), z.boolean().default(false)])),
    labels: mapOf(z.string()),
  });
  assert.deepEqual(shapeOf({ task }), {
    task: "object",
    "task.id": "ID",
    "task.state": '"failed" | "running"',
    "task.exit": "optional null | number",
    "task.ports": "array",
    "task.ports[]": "tuple",
    "task.ports[][0]": "number",
    "task.ports[][1]": "defaulted boolean",
    "task.labels": "record",
    "task.labels{string}": "string",
  });
});

const tagged = (kind: string, fields: z.ZodRawShape) => z.object({ kind: z.literal(kind), ...fields });

for (const [where, wrap] of Object.entries({
  "a record": (inner) => recordOf({ inner }),
  "withoutLimits()": (inner) => withoutLimits(inner),
  "listOf()": (inner) => listOf(inner, 8),
  "a refined listOf()": (inner) => listOf(inner, 8).refine(() => true),
  "a map": (inner) => mapOf(inner),
  "a tuple's rest": (inner) => z.tuple([z.string()], inner),
  "a tagged union": (inner) => z.discriminatedUnion("kind", [tagged("a", {}), tagged("b", { inner })]),
  "an untagged union": (inner) => z.union([z.string(), z.object({ other: z.string() }), inner]),
  "a pipe from a custom check": (inner) => z.custom(() => true).pipe(inner),
  "a transform": (inner) => inner.transform(String),
  "JSON text": (inner) => z.string().transform(JSON.parse).pipe(inner),
  "a lazy schema": (inner) => z.lazy(() => inner),
}))
  test(`sees a renamed field in ${where}`, () => {
    const [before, after] = ["name", "title"].map((name) =>
      wrap(z.object({ [name]: z.string().optional() })),
    );
    assert.notDeepEqual(shapeOf({ value: before }), shapeOf({ value: after }));
  });

for (const [change, before, after] of [
  ["type", z.string(), z.number()],
  ["kind of text", IdText, AddressText],
  ["optionality", z.string(), z.string().optional()],
  ["nullability", z.string(), z.string().nullable()],
  ["enum values", z.enum(["a"]), z.enum(["a", "b"])],
  ["keys", z.record(z.enum(["a"]), z.string()), z.record(z.enum(["b"]), z.string())],
] as const)
  test(`sees a change of a field's ${change}`, () =>
    assert.notDeepEqual(shapeOf({ value: before }), shapeOf({ value: after })));

test("ignores descriptions, limits and order", () => {
  const before = z.object({
    name: z.string().max(8),
    items: listOf(z.enum(["a", "b"]), 4),
    either: z.union([tagged("a", {}), tagged("b", {})]),
  });
  const after = recordOf({
    either: z.discriminatedUnion("kind", [tagged("b", {}), tagged("a", {})]),
    items: arrayOf(z.literal(["b", "a"])),
    name: z.string().regex(/^\w+$/).meta({ description: "The name." }),
  });
  assert.deepEqual(shapeOf({ value: before }), shapeOf({ value: after }));
});

for (const [what, field] of Object.entries({
  "a custom check": z.custom(() => true),
  "an unknown value": z.unknown(),
  "a transform of unknown items": z.array(z.unknown()).transform((items) => items),
  "a loose object": z.looseObject({}),
  "an intersection": z.object({}).and(z.object({})),
}))
  test(`refuses ${what}, unless it is listed as free-form`, () => {
    const value = z.object({ field });
    assert.throws(() => shapeOf({ value }), /cannot see into the \w+ schema at value\.field/);
    assert.ok(Object.values(shapeOf({ value }, { isFreeForm: () => true })).includes("anything"));
  });

test("refuses a union whose members would hide each other", () => {
  const value = z.union([z.object({ a: z.string() }), z.object({ a: z.number() })]);
  assert.throws(() => shapeOf({ value }), /cannot tell the union's members apart/);
});

test("describes a recursive schema once", () => {
  const tree = z.object({ children: z.lazy(() => z.array(tree)) });
  assert.deepEqual(shapeOf({ tree }), {
    tree: "object",
    "tree.children": "array",
    "tree.children[]": "object",
  });
});

test("describes an interface and those that it uses, and refuses other named types", () => {
  const file = "interface File {\n  readonly Items?: readonly Item[];\n}\n";
  assert.deepEqual(interfaceIn(`${file}interface Item {\n  readonly Name: string;\n}`, "File"), {
    "File.Items": "optional object[]",
    "File.Items.Name": "string",
  });
  assert.throws(() => interfaceIn(file, "File"), /cannot see into type Item at File\.Items/);
});
