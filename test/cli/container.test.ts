import assert from "node:assert/strict";
import { test } from "node:test";
import { errorBody } from "../../src/api/http/responses.ts";
import { WeftError } from "../../src/core/index.ts";
import { sampleSummary } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

test("weft create behaves like weft run without starting the container", async () => {
  const args = ["--name", "web", "-p", "8080:80", "nginx", "-d"];
  const run = await weft(["run", "-d", ...args]);
  const create = await weft(["create", ...args]);
  assert.deepEqual([create.status, create.stdout], [0, run.stdout]);
  assert.equal(create.calls[0]?.[0], "pullImage");
  assert.deepEqual(create.calls.at(-1), ["createContainer", run.calls.at(-1)?.[1], { start: false }]);
});

for (const [line, status] of [
  ["container run", 125],
  ["container exec", 125],
  ["container create -d nginx", 2],
  ["container network ls", 2],
] as const)
  test(`weft ${line} is a usage error with exit code ${status}`, async () => {
    const outcome = await weft(line.split(" "));
    assert.deepEqual([outcome.status, outcome.calls], [status, []]);
  });

test("sandbox ls lists only standalone network namespaces, not containers", async () => {
  const containers = () => [
    sampleSummary,
    { ...sampleSummary, Name: "bare", Command: "" },
    { ...sampleSummary, Name: "docker", Command: "", Engine: "docker" as const },
  ];
  const { stdout } = await weft(["sandbox", "ls", "--format", "{{.Names}}"], { service: { containers } });
  assert.equal(stdout, "bare\n");
});

test("the API translates internal SANDBOX_* error codes to CONTAINER_*", () => {
  assert.equal(errorBody(new WeftError("SANDBOX_NOT_FOUND", "gone")).code, "CONTAINER_NOT_FOUND");
  assert.equal(errorBody(new WeftError("SANDBOX_EXISTS", "taken")).code, "CONTAINER_EXISTS");
});
