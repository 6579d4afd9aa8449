// Checks src/ against the rules in import-rules.mjs. Prints the violations and exits with code 1 if there are any.
import { readdirSync, readFileSync } from "node:fs";
import { findViolations } from "./import-rules.mjs";
import { layers } from "./layers.mjs";

const files = readdirSync("src", { recursive: true }).filter((name) => /\.tsx?$/.test(name));
const sources = new Map(files.map((name) => [`src/${name}`, readFileSync(`src/${name}`, "utf8")]));
const violations = findViolations(sources, layers);

for (const violation of violations) console.error(violation);
if (violations.length > 0) process.exit(1);
console.log(`${files.length} files follow the layer order, with no import cycles`);
