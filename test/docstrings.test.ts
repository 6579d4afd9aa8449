import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryDir } from "./support/fixture-file.ts";

test("no docstring links to the symbol it documents", () => {
  const dir = join(repositoryDir(), "src");
  const files = readdirSync(dir, { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith(".ts"),
  );
  const selfLinks = files.flatMap((file) => {
    const text = readFileSync(join(dir, file), "utf8");
    // Matches a docstring and the identifier that follows it.
    const described = text.matchAll(/\/\*\*((?:(?!\*\/).)*)\*\/\s*(?:[a-z]+ )*([\w$]+)/gs);
    return [...described]
      .filter(([, docstring = "", name]) => docstring.includes(`{@link ${name}}`))
      .map(([, , name]) => `${file}: ${name}`);
  });
  assert.deepEqual(selfLinks, []);
});
