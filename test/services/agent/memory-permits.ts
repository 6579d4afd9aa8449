import type { TaskAgentInit } from "../../../src/services/agent/task-agent.ts";

/** A `secretFiles` for tasks without secrets or configs. It stores their restart permits in `permits`. */
export function memoryPermits(permits: Map<string, string>): TaskAgentInit["secretFiles"] {
  return {
    tasks: () => [...permits.keys()],
    write: async () => [],
    remove: (task) => void permits.delete(task),
    readPermit: (task) => permits.get(task),
    writePermit: (task, text) => void permits.set(task, text),
    removePermit: (task) => void permits.delete(task),
  };
}
