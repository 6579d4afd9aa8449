import assert from "node:assert/strict";
import type { TaskAgentInit } from "../../../src/services/agent/task-agent.ts";

/** A `secretFiles` stub for tests whose tasks use no secrets or configs. */
export const noSecretFiles: TaskAgentInit["secretFiles"] = {
  tasks: () => [],
  write: async (_task, files) => (files.length === 0 ? [] : assert.fail("expected a task without secrets")),
  remove: () => {},
};
