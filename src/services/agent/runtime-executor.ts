import { type HostOperations, logLinesOf, SandboxCreate } from "../../api/index.ts";
import type { ContainerManager, ContainerRegistry } from "../../containers/index.ts";
import { type ContainerRecord, requireProcess } from "../../containers/index.ts";
import { isWeftError, WeftError } from "../../core/index.ts";
import { execQuietly, type Launcher } from "../../runtime/index.ts";
import { type TaskRecord, taskLabel } from "../records.ts";
import type { Executor, TaskContainer } from "./executor.ts";

/** The parts of a daemon that {@link RuntimeExecutor} uses. */
export interface RuntimeExecutorInit {
  readonly manager: ContainerManager;
  readonly registry: ContainerRegistry;
  readonly launcher: Launcher;
  readonly host: Pick<HostOperations, "logs">;
}

/** Runs tasks as `weft run` runs commands. */
export class RuntimeExecutor implements Executor {
  readonly #init: RuntimeExecutorInit;

  constructor(init: RuntimeExecutorInit) {
    this.#init = init;
  }

  async tasks(): Promise<readonly string[]> {
    return this.#containers().flatMap(({ config }) => config.Labels[taskLabel] ?? []);
  }

  /** The sandbox of an engine's task has the task's label too, but no command. */
  #containers(): readonly ContainerRecord[] {
    return [...this.#init.registry.all()].filter(({ config }) => config.Command !== undefined);
  }

  async start(task: TaskRecord): Promise<void> {
    try {
      await this.#init.manager.createSandbox(sandboxRequest(task), { start: true });
    } catch (cause) {
      if (!isWeftError(cause, "COMMAND_NOT_FOUND")) throw cause;
      throw new WeftError(cause.code, `${cause.message}; to run an image, use --image`, { cause });
    }
  }

  async find(task: string): Promise<TaskContainer | undefined> {
    const { manager, launcher, host } = this.#init;
    const record = this.#containers().find(({ config }) => config.Labels[taskLabel] === task);
    if (record === undefined) return undefined;
    const { id } = record;
    return {
      pid: record.process?.identity.pid,
      endpoints: () => manager.openSandboxes.get(id)?.endpoints() ?? [],
      wait: (signal) => manager.wait(id, signal),
      exec: async (command, signal) =>
        execQuietly(launcher.exec(id, requireProcess(record), { command }), signal),
      async *output({ tail, since, follow }, signal) {
        const chunks = host.logs(id, {
          tail,
          since: since === undefined ? undefined : String(since / 1000),
          follow,
          signal,
        });
        for await (const { time, stream, text } of logLinesOf(chunks))
          yield {
            Time: time,
            Stream: stream,
            Text: Buffer.from(text)
              .toString()
              .replace(/\r?\n$/, ""),
          };
      },
      stop: () => manager.stopSandbox(id, { timeout: undefined }),
      remove: () => manager.removeSandbox(id, { force: true }),
    };
  }
}

/** Returns the request of `weft run` for a task. */
export function sandboxRequest({
  name,
  sandbox,
  ports,
}: Pick<TaskRecord, "name" | "sandbox" | "ports">): SandboxCreate {
  const Ports = ports.map(({ Published, Target, Protocol }) => `${Published}:${Target}/${Protocol}`);
  const NetworkMode = sandbox.NetworkMode === "bridge" ? "" : sandbox.NetworkMode; // a sandbox is on `bridge` by default
  return SandboxCreate.parse({ ...sandbox, Name: name, NetworkMode, Ports });
}
