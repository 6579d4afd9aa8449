import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { errorCatalog } from "../../src/core/index.ts";

const sources = path.join(import.meta.dirname, "../../src");

function readSources(): string {
  const files = readdirSync(sources, { recursive: true, encoding: "utf8" });
  const texts = files.filter((name) => name.endsWith(".ts") && !name.includes("error-catalog"));
  return texts.map((name) => readFileSync(path.join(sources, name), "utf8")).join("\n");
}

test("the error catalog lists exactly the codes used in the source", () => {
  const text = readSources();
  const codes = Object.keys(errorCatalog);
  assert.deepEqual(
    codes.filter((code) => !text.includes(`"${code}"`)),
    [],
  );
  const thrown = [...text.matchAll(/new WeftError\(\s*"([^"]*)"/g)].map(([, code = ""]) => code);
  assert.ok(thrown.length > 0);
  assert.deepEqual(
    thrown.filter((code) => !codes.includes(code)),
    [],
  );
});

test("every error code has a unique, full-sentence description", () => {
  const meanings = Object.values(errorCatalog).map(({ meaning }) => meaning);
  assert.equal(new Set(meanings).size, meanings.length);
  for (const meaning of meanings) assert.match(meaning, /^[A-Za-z].*\.$/);
});
