// `weft service run` runs its command as a temporary job. The node prepares the job's task, reports `starting`,
// and then runs it only while the client is attached. The leader removes the job once the task has ended.

import type { ServiceRun, ServiceRunTask } from "../api/index.ts";
import type { ClusterNode, ManagerDeps } from "../cluster/index.ts";
import { type Id, WeftError } from "../core/index.ts";
import { followChanges } from "./manager/follow-changes.ts";
import { Services } from "./manager/services.ts";
import { whyBlocked } from "./model/blocked.ts";
import { jobProgress } from "./model/jobs.ts";
import { hasEnded, serviceTable } from "./model/records.ts";
import { askNodes } from "./storage/survey.ts";
import { type ImageAccess, surveyFor, withImages } from "./survey-storage.ts";

/** Creates a one-off job and waits until a client can attach. Throws TASK_NOT_RUNNING if it cannot start. */
export async function runOneOff(
  node: ClusterNode,
  reference: string,
  request: ServiceRun,
  images: ImageAccess,
  signal: AbortSignal,
): Promise<ServiceRunTask> {
  const services = Services.of(node.manager);
  const { spec } = services.find(reference);
  // The job doesn't exist yet, but has the service's image and storage.
  const job = { ...spec, Name: `${spec.Name}-run`, Mode: "replicated-job", Replicas: 1 } as const;
  const storage = await withImages(node, await askNodes(node, surveyFor(node, [job])), [job], images);
  const { id } = await services.createOneOff(reference, request, storage);
  try {
    return { Task: await untilAttachable(node.manager, id, signal) };
  } catch (error) {
    await services.remove(id).catch(() => {}); // the leader removes it later
    throw error;
  }
}

async function untilAttachable(manager: ManagerDeps, id: Id, signal: AbortSignal): Promise<Id> {
  for await (const _ of followChanges(manager, signal)) {
    const job = serviceTable.get(manager.store, id);
    if (job === undefined) break;
    const blocked = whyBlocked(manager.store, id);
    if (blocked !== undefined)
      throw new WeftError("TASK_NOT_RUNNING", `cannot start the command: ${blocked}`);
    const progress = jobProgress(job, Services.of(manager).index.tasksOf(id));
    if (progress.state === "due") continue;
    const { task } = progress;
    if (task.status.state === "starting") return task.id;
    if (hasEnded(task) || task.status.blockedVersion !== undefined)
      throw new WeftError("TASK_NOT_RUNNING", `cannot start task ${task.name}: ${task.status.message}`);
  }
  throw new WeftError("TASK_NOT_RUNNING", "cannot start the command because its job was removed");
}
