// Generates config.schema.json and policy.schema.json in docs/reference, and the config table in
// docs/reference/daemon.md, from the zod schemas. --check verifies them instead.
import { readFileSync } from "node:fs";
import { z } from "zod";
import { DaemonConfig } from "../src/daemon/config.ts";
import { Policy } from "../src/network/policy-rules/policy.ts";
import { writeOrCheck } from "./generated-file.mjs";

const page = new URL("../docs/reference/daemon.md", import.meta.url);
const [begin, end] = ["<!-- Made by `npm run generate config-docs`. -->\n", "<!-- Until here. -->\n"];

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

writeOrCheck("config-docs", "docs/reference/config.schema.json", `${JSON.stringify(schema, null, 2)}\n`);
writeOrCheck("config-docs", "docs/reference/daemon.md", before + begin + table + end + after);
const policyFile = {
  title: "weft network policies",
  ...z.toJSONSchema(z.union([Policy, z.array(Policy)]), { io: "input" }),
};
// The CLI reads label values verbatim, so numbers and booleans are valid too.
for (const name of ["PolicySelector", "PolicyPeer"])
  policyFile.$defs[name].properties.labels.additionalProperties.type = ["string", "number", "boolean"];
writeOrCheck("config-docs", "docs/reference/policy.schema.json", `${JSON.stringify(policyFile, null, 2)}\n`);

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
