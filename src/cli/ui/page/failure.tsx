import { useEffect, useState } from "preact/hooks";
import type { TaskFailure } from "../snapshot.ts";
import { type RequestState, request } from "./requests.ts";

/** Shows why a task failed, and its last log lines. Use the task ID as the component's key. */
export function Failure({ Id, Name, Node, Message, Changed }: TaskFailure) {
  const log = useFailureLog(Id);
  return (
    <article class="finding problem">
      <h3>Last failure: {Message}</h3>
      <p class="quiet">
        {Name} on {Node}, {new Date(Changed).toLocaleString([], { hourCycle: "h23" })}
      </p>
      {log.state === "failed" && <p>Cannot load logs: {log.reason}</p>}
      {log.state === "done" && <pre>{log.value.join("\n") || "No logs available."}</pre>}
    </article>
  );
}

/** Shows a failed task's last log line. Use the task ID as the key. */
export function LastLogLine({ Id }: Pick<TaskFailure, "Id">) {
  const log = useFailureLog(Id);
  const line = log.state === "done" ? log.value.findLast((text) => text !== "") : undefined;
  return line === undefined ? null : (
    <p>
      <strong>Last log line:</strong> <samp>{line}</samp>
    </p>
  );
}

function useFailureLog(task: string): RequestState<readonly string[]> {
  const [log, setLog] = useState<RequestState<readonly string[]>>({ state: "waiting" });
  useEffect(() => {
    void request<readonly string[]>(`failure-log?task=${encodeURIComponent(task)}`).then(setLog);
  }, [task]);
  return log;
}
