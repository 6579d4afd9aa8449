// Generates docs/reference/errors.md from the error catalog. --check verifies it instead.
import { errorCatalog } from "../src/core/index.ts";
import { writeOrCheck } from "./generated-file.mjs";

const rows = Object.entries(errorCatalog).map(
  ([code, { kind, meaning }]) => `| \`${code}\` | ${kind} | ${meaning} |`,
);
const text = `# Errors

Every error that weft throws is a \`WeftError\` with a stable \`code\`, a \`kind\` that classifies the cause,
and a message that gives the offending value and what was expected. This page is generated from
src/core/error-catalog.ts by \`npm run generate errors\`.

| code | kind | when |
| --- | --- | --- |
${rows.join("\n")}
`;

writeOrCheck("errors", "docs/reference/errors.md", text);
