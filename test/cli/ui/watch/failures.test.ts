import assert from "node:assert/strict";
import { test } from "node:test";
import { withFailures } from "../../../../src/cli/ui/watch/failures.ts";
import { sampleProblem, sampleTask } from "../../../api/fake-service.ts";

const tasks = [
  { ...sampleTask, Id: "rolled back", Name: "web.1.a", State: "failed" },
  { ...sampleTask, Id: "exited", Name: "web.1.b", State: "complete" },
];
const failureWith = (Args) => {
  const problem = { ...sampleProblem("service/test", "web", { Args }), about: ["service:web"] };
  return withFailures([{ id: "service:web", kind: "service" }], [problem], tasks)[0].failure?.Id;
};

test("shows the task that a service's problem names, whatever its exit code", () => {
  assert.equal(failureWith({ task: "web.1.b" }), "exited");
});

test("attaches no earlier failure to a problem that names no task", () => {
  assert.equal(failureWith({}), undefined);
});
