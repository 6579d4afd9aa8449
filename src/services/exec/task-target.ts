import type { ClusterNode } from "../../cluster/index.ts";
import { identityOf, processState } from "../../containers/runtime/index.ts";
import { tryRead, WeftError } from "../../core/index.ts";
import { type Executors, executorFor, localTask, type TaskAgent } from "../index.ts";
import { connectPort } from "./connect-port.ts";
import type { ChannelTarget } from "./serve-channel.ts";

export interface TaskTargetDeps {
  readonly node: Pick<ClusterNode, "records">;
  readonly executors: Executors;
  readonly agent: Pick<TaskAgent, "sessions">;
}

/** Returns a local task's channel handlers. Throws TASK_NOT_RUNNING or executor errors. */
export async function taskTarget(deps: TaskTargetDeps, id: string): Promise<ChannelTarget> {
  const { node, executors, agent } = deps;
  const session = agent.sessions.get(id);
  const notStarted = () => Promise.reject(new WeftError("TASK_NOT_RUNNING", `task ${id} has not started`));
  if (session !== undefined) return { ...session, exec: notStarted, connect: notStarted };
  const task = localTask(node.records, id);
  const container = task && (await executorFor(executors, task).find(id));
  const notRunning = () => new WeftError("TASK_NOT_RUNNING", `task ${task?.name ?? id} has stopped`);
  if (task === undefined || container?.pid === undefined) throw notRunning();
  // Guard against PID reuse, since the client's connection can outlive the task.
  const { pid } = container;
  const identity = tryRead(() => identityOf(pid));
  if (identity === undefined) throw notRunning(); // the process just exited
  const requireRunning = () => {
    const shouldRun = localTask(node.records, id)?.spec.desiredState === "running";
    if (!shouldRun || processState(identity).state !== "running") throw notRunning();
  };
  return {
    async exec(request, terminal) {
      requireRunning();
      return container.execAttached(request, terminal);
    },
    async attach() {
      throw new WeftError(
        "INVALID_REQUEST",
        `cannot attach to task ${task.name}. Use weft service logs -f instead`,
      );
    },
    async connect(port) {
      requireRunning();
      return connectPort(`/proc/${identity.pid}/ns/net`, port, `task ${task.name}`);
    },
  };
}
