import type { Login } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import type { SecretFiles } from "../../secrets/index.ts";
import type { TaskRecord } from "../records.ts";
import { fetchLogin, fetchSecret } from "../routes.ts";

/** A task as an executor starts it: its secrets and configs are among its mounts. */
export type PreparedTask = TaskRecord & { readonly login?: Login | undefined };

/** Gets a task's secrets, configs and login from a manager. Throws the manager's errors. */
export async function withSecrets(
  task: TaskRecord,
  managers: Pick<ClusterNode["managers"], "call">,
  files: Pick<SecretFiles, "write">,
): Promise<PreparedTask> {
  const { id: Task, sandbox, secrets = [], hasLogin } = task;
  const mounts = await files.write(Task, secrets, async (Secret) =>
    Buffer.from((await managers.call(fetchSecret, { Task, Secret })).Data, "base64"),
  );
  return {
    ...task,
    sandbox: { ...sandbox, Command: { ...sandbox.Command, Mounts: [...sandbox.Command.Mounts, ...mounts] } },
    ...(hasLogin && { login: (await managers.call(fetchLogin, { Task })).Login }),
  };
}
