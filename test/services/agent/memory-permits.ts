import type { TaskAgentInit } from "../../../src/services/agent/task-agent.ts";

/** A `secretFiles` for tasks without secrets or configs. It stores their restart permits in `permits`. */
export function memoryPermits(permits: Map<string, string>): TaskAgentInit["secretFiles"] {
  const stopNotes = new Map<string, string>();
  return {
    readStopNote: (task) => stopNotes.get(task),
    writeStopNote: (task, text) => void stopNotes.set(task, text),
    tasks: () => [...permits.keys()],
    write: async () => [],
    remove: (task) => {
      permits.delete(task);
      stopNotes.delete(task);
    },
    readPermit: (task) => permits.get(task),
    writePermit: (task, text) => void permits.set(task, text),
    removePermit: (task) => void permits.delete(task),
  };
}
