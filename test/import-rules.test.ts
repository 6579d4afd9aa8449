import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryDir } from "./support/fixture-file.ts";

const layers = { src: ["high", "middle", "low"], "src/high": ["top", "bottom"] };
const modules = {
  "src/high/index.ts": "// May import: low.",
  "src/middle/index.ts": "// May import: nothing.",
  "src/low/index.ts": "// May import: high.",
  "src/high/top/cyclic.ts": 'import { a } from "./a.ts";',
};

for (const [title, file, text, expected] of [
  ["allows a lower module", "high/top/a", '{ x } from "../../low/index.ts"', /^$/],
  ["allows a lower layer", "high/top/a", '{ x } from "../bottom/b.ts"', /^$/],
  ["allows a higher layer's types within a module", "high/bottom/b", 'type { X } from "../top/a.ts"', /^$/],
  ["rejects a higher layer", "high/bottom/b", '{ x } from "../top/a.ts"', /"top" is above "bottom"/],
  ["rejects a higher module's types", "low/a", 'type { X } from "../high/index.ts"', /"high" is above "low"/],
  ["rejects another module's internals", "high/top/a", '{ x } from "../../low/a.ts"', /through an index/],
  ["rejects an undeclared dependency", "middle/a", '{ x } from "../low/index.ts"', /"May import" list/],
  ["rejects an unlisted directory", "high/new/a", '{ x } from "../top/a.ts"', /add src\/high\/new/],
  ["rejects a cycle", "high/top/a", '{ x } from "./cyclic.ts"', /import cycle/],
] as const)
  test(`the import check ${title}`, async () => {
    const { findViolations } = await import(join(repositoryDir(), "scripts/import-rules.mjs"));
    const sources = new Map([...Object.entries(modules), [`src/${file}.ts`, `import ${text};`]]);
    assert.match(findViolations(sources, layers).join("\n"), expected);
  });
