import assert from "node:assert/strict";
import { test } from "node:test";
import type { z } from "zod";
import { imageLabelsOf } from "../../src/engines/image-labels.ts";

type Labels = Record<string, string>;
const compose = { "com.docker.compose.project": "shop", "com.docker.compose.service": "api" };
const [task, hash] = [{ "weft.task": "1" }, { "com.docker.compose.config-hash": "1" }];

const cases: readonly (readonly [image: Labels | undefined, container: Labels, ofImage: string[]])[] = [
  [{ role: "api", version: "1" }, { role: "api", version: "2", tier: "a" }, ["role"]],
  [undefined, { role: "api" }, ["role"]],
  [compose, compose, Object.keys(compose)],
  [compose, { ...compose, ...hash }, []],
  [{ ...compose, ...hash }, { ...compose, ...hash }, Object.keys({ ...compose, ...hash })],
  [
    { "weft.service": "api", "weft.stack": "shop" },
    { "weft.service": "api", "weft.stack": "shop", ...task },
    ["weft.stack"],
  ],
  [{ "weft.service": "api" }, { "weft.service": "api", ...hash }, ["weft.service"]],
];

test("distinguishes labels inherited from the image from labels set on the container", async () => {
  for (const [Labels, labels, inherited] of cases) {
    const find = async <T>(_: string, schema: z.ZodType<T>) => Labels && schema.parse({ Config: { Labels } });
    assert.deepEqual(await imageLabelsOf({ find }, "sha256:1", labels), inherited);
  }
});
