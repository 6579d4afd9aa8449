import type { ClusterNode } from "../../cluster/index.ts";
import { fetchSecret } from "../manager/routes.ts";
import type { FilledTask } from "../model/placeholders.ts";
import type { SecretFiles } from "../secrets/index.ts";

/** Fetches a task's secrets and configs from a manager and adds them as mounts. Propagates RPC errors. */
export async function withSecrets(
  task: FilledTask,
  managers: Pick<ClusterNode["managers"], "call">,
  files: Pick<SecretFiles, "write">,
): Promise<FilledTask> {
  const { id: Task, container, secrets = [] } = task;
  const mounts = await files.write(Task, secrets, async (Secret) =>
    Buffer.from((await managers.call(fetchSecret, { Task, Secret })).Data, "base64"),
  );
  return {
    ...task,
    container: {
      ...container,
      Command: { ...container.Command, Mounts: [...container.Command.Mounts, ...mounts] },
    },
  };
}
