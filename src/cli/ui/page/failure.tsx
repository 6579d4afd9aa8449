import { useEffect, useState } from "preact/hooks";
import type { TaskFailure } from "../snapshot.ts";
import { type RequestState, request } from "./requests.ts";

/** Shows why a task failed, and its last log lines. Use the task ID as the component's key. */
export function Failure({ Id, Name, Node, Message, Changed }: TaskFailure) {
  const [log, setLog] = useState<RequestState<readonly string[]>>({ state: "waiting" });
  useEffect(() => {
    void request<readonly string[]>(`failure-log?task=${encodeURIComponent(Id)}`).then(setLog);
  }, [Id]);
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
