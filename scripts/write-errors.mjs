// Generates docs/reference/errors.md from the error catalog. --check verifies it instead.
import { readFileSync, writeFileSync } from "node:fs";
import { errorCatalog } from "../dist/src/core/index.js";

const file = new URL("../docs/reference/errors.md", import.meta.url);
const rows = Object.entries(errorCatalog).map(
  ([code, { kind, meaning }]) => `| \`${code}\` | ${kind} | ${meaning} |`,
);
const text = `# Errors

Every error that weft throws is a \`WeftError\` with a stable \`code\`, a \`kind\` that classifies the cause,
and a message that gives the offending value and what was expected. This page is generated from
src/core/error-catalog.ts by \`npm run errors\`.

| code | kind | when |
| --- | --- | --- |
${rows.join("\n")}
`;

if (!process.argv.includes("--check")) writeFileSync(file, text);
else if (readFileSync(file, "utf8") !== text) {
  console.error("docs/reference/errors.md is out of date. Run npm run errors");
  process.exit(1);
}
