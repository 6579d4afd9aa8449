import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../../src/core/index.ts";
import { sampleSummary } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const id = "0123456789ab";
const names = [
  `web.1.${id}`,
  `web.10.${id}`,
  `db.2.${id}`,
  `agent.${id}`,
  `cache.1.${id}`,
  "cache",
  "my.box",
];

const service = {
  containers: () => names.map((Name) => ({ ...sampleSummary, Name })),
  containerProcesses: async (name: string) => {
    if (!names.includes(name)) throw new WeftError("CONTAINER_NOT_FOUND", `no such sandbox: ${name}`);
    return [];
  },
};

for (const [name, used, message] of [
  ["web.1", `web.1.${id}`, /^$/],
  ["web.10", `web.10.${id}`, /^$/],
  ["db", `db.2.${id}`, /db is a service\. Using only its local task db\.2\./],
  ["agent", `agent.${id}`, /agent is a service/],
  ["cache", "cache", /^$/],
  ["web", "web", /no such sandbox: web\n/],
  ["db.1", "db.1", /no such sandbox/],
  ["my", "my", /no such sandbox/],
] as const)
  test(`resolves the container argument ${name} to ${used}`, async () => {
    const { stderr, calls } = await weft(["top", name], { service });
    assert.equal(calls.findLast(([operation]) => operation === "containerProcesses")?.[1], used);
    assert.match(stderr, message);
  });
