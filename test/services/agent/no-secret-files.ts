import assert from "node:assert/strict";
import type { TaskAgentInit } from "../../../src/services/agent/task-agent.ts";

/** The secret files of a node whose tasks have no secrets and no configs. */
export const noSecretFiles: TaskAgentInit["secretFiles"] = {
  tasks: () => [],
  write: async (_task, files) => (files.length === 0 ? [] : assert.fail("the task has secrets")),
  remove: () => {},
};
