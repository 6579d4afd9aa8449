// Generates docs/reference/openapi.json from the routes and schemas. --check verifies it instead.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { openApi } from "../dist/src/api/index.js";

const file = new URL("../docs/reference/openapi.json", import.meta.url);
const text = `${JSON.stringify(openApi(), null, 2)}\n`;

if (!process.argv.includes("--check")) writeFileSync(file, text);
else if (!existsSync(file) || readFileSync(file, "utf8") !== text) {
  console.error("docs/reference/openapi.json is out of date. Run npm run openapi");
  process.exit(1);
}
