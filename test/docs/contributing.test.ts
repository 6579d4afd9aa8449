import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { repositoryDir } from "../support/fixture-file.ts";

const pathOf = (file: string) => path.join(repositoryDir(), file);
const read = (file: string) => readFileSync(pathOf(file), "utf8");
const pages = readdirSync(pathOf("docs/contributing")).map((page) => `docs/contributing/${page}`);
const text = ["CONTRIBUTING.md", ...pages].map(read).join("\n");

function namesIn(source: string, pattern: RegExp): readonly string[] {
  const names = source.match(pattern);
  assert.ok(names, `nothing matches ${pattern}`);
  return names;
}

test("every path in the contributor docs exists", () => {
  const paths = namesIn(text, /(?<=`)(src|test|docs|scripts|packaging|\.ci|\.github)\/[\w./-]+(?=`)/g);
  const missing = paths.filter((file) => !existsSync(pathOf(file)));
  assert.deepEqual(missing, []);
});

test("every npm script in the contributor docs exists", () => {
  const { scripts } = JSON.parse(read("package.json"));
  const missing = namesIn(text, /(?<=npm run )[\w:-]+/g).filter((name) => !(name in scripts));
  assert.deepEqual(missing, []);
});

test("every fixture in the index is exported by the file listed for it", () => {
  const missing = namesIn(text, /(?<=\| )`\w+`(, `\w+`)* \| `test\/\S+\.ts`(?= \|$)/gm).flatMap((row) => {
    const [file = "", ...fixtures] = namesIn(row, /[\w./-]+/g).toReversed();
    const exported = namesIn(read(file), /(?<=^export (async )?(class|function|const) )\w+/gm);
    return fixtures.filter((name) => !exported.includes(name)).map((name) => `${name} in ${file}`);
  });
  assert.deepEqual(missing, []);
});
