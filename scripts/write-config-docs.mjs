// Generates config.schema.json and policy.schema.json in docs/reference, and the config table in
// docs/reference/daemon.md, from the zod schemas. Run after a build. --check verifies them instead.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { z } from "zod";
import { DaemonConfig } from "../dist/src/daemon/config.js";
import { Policy } from "../dist/src/network/policy-rules/policy.js";

const schemaFile = new URL("../docs/reference/config.schema.json", import.meta.url);
const page = new URL("../docs/reference/daemon.md", import.meta.url);
const [begin, end] = ["<!-- Made by `npm run config-docs`. -->\n", "<!-- Until here. -->\n"];

const schema = { title: "weft's daemon", ...z.toJSONSchema(DaemonConfig, { io: "input" }) };
const rows = Object.entries(schema.properties).map(
  ([key, property]) =>
    `| \`${key}\` | ${typeOf(property)} | ${defaultOf(property)} | ${property.description} |`,
);
const table = ["| key | value | default | meaning |", "| --- | --- | --- | --- |", ...rows, ""].join("\n");
const written = readFileSync(page, "utf8");
const [before, after] = [written.split(begin)[0], written.split(end)[1]];
if (after === undefined)
  throw new Error(`docs/reference/daemon.md must contain the markers ${begin.trim()} and ${end.trim()}`);

let stale = false;
writeOrCheck(schemaFile, `${JSON.stringify(schema, null, 2)}\n`);
writeOrCheck(page, before + begin + table + end + after);
const policyFile = {
  title: "weft network policies",
  ...z.toJSONSchema(z.union([Policy, z.array(Policy)]), { io: "input" }),
};
// The CLI reads label values verbatim, so numbers and booleans are valid too.
for (const name of ["PolicySelector", "PolicyPeer"])
  policyFile.$defs[name].properties.labels.additionalProperties.type = ["string", "number", "boolean"];
writeOrCheck(
  new URL("../docs/reference/policy.schema.json", import.meta.url),
  `${JSON.stringify(policyFile, null, 2)}\n`,
);
if (stale) process.exit(1);

function writeOrCheck(file, text) {
  if (!process.argv.includes("--check")) writeFileSync(file, text);
  else if (!existsSync(file) || readFileSync(file, "utf8") !== text) {
    console.error(`${file.pathname} is out of date. Run npm run config-docs`);
    stale = true;
  }
}

/** Returns a human-readable description of a schema's type. */
function typeOf({
  const: only,
  enum: choices,
  type,
  minimum,
  maximum,
  items,
  properties,
  additionalProperties,
}) {
  if (only !== undefined) return `\`${JSON.stringify(only)}\``;
  if (choices !== undefined) return choices.map((choice) => `\`"${choice}"\``).join(", ");
  if (type === "array")
    return `a list of ${items.type === "object" ? fieldsOf(items.properties) : `${items.type}s`}`;
  if (properties !== undefined) return fieldsOf(properties);
  if (type === "object") return `a map of ${additionalProperties.type}s`;
  return type === "integer" ? `${minimum} to ${maximum}` : type;
}

function fieldsOf(properties) {
  const fields = Object.entries(properties).map(([name, property]) => `"${name}": ${typeOf(property)}`);
  return `\`{${fields.join(", ")}}\``;
}

function defaultOf({ default: value }) {
  return value === undefined ? "" : `\`${JSON.stringify(value)}\``;
}
