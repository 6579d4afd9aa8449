// Which secrets, configs and logins belong to a service, and which node may read them.

import { resolve } from "node:path";
import type { AuthConfig, ServiceSpec } from "../../api/index.ts";
import { deepEqual, type Id, WeftError } from "../../core/index.ts";
import { parseImageName } from "../../images/index.ts";
import {
  dataTable,
  forgetOldVersions,
  loginTable,
  resolveReferences,
  type SecretKind,
} from "../../secrets/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import {
  hasEnded,
  type ServiceRecord,
  serviceTable,
  type TaskTemplate,
  taskKey,
  taskTable,
} from "../records.ts";
import { type TaskIndex, templateFor } from "./task-index.ts";

/** Returns a configuration whose secrets and configs name a version and a file. Throws SECRET_NOT_FOUND and INVALID_REQUEST. */
export function withSecretVersions(reader: StoreReader, spec: ServiceSpec): ServiceSpec {
  const Secrets = resolveReferences(reader, "secret", spec.Secrets);
  const Configs = resolveReferences(reader, "config", spec.Configs);
  const taken = new Set(["/", ...spec.Container.Command.Mounts.map(({ Target }) => resolve("/", Target))]);
  for (const { Name, Target } of [...Secrets, ...Configs]) {
    if (taken.has(Target))
      throw new WeftError("INVALID_REQUEST", `duplicate mount point ${Target}: give ${Name} another target`);
    taken.add(Target);
  }
  return { ...spec, Secrets, Configs };
}

/** Returns the names of the services that have a version of a secret or a config. */
export function servicesWith(
  reader: StoreReader,
  { kind, name }: { readonly kind: SecretKind; readonly name: string },
): readonly string[] {
  return serviceTable
    .list(reader)
    .filter(({ spec }) => (kind === "secret" ? spec.Secrets : spec.Configs).some(({ Name }) => Name === name))
    .map(({ spec }) => spec.Name)
    .sort();
}

/** Deletes the old versions of secrets and configs that no service has, and to which none can roll back. */
export function forgetUnusedVersions(transaction: Transaction): void {
  forgetOldVersions(transaction, () => {
    const specs = serviceTable
      .list(transaction)
      .flatMap(({ spec, previous }) => [spec, previous?.spec ?? spec]);
    return new Set(specs.flatMap(({ Secrets, Configs }) => [...Secrets, ...Configs]).map(({ Id }) => Id));
  });
}

/** Keeps the one of `logins` that a service's image needs. Logins of its former images stay, because it may roll back. */
export function shareLogin(
  transaction: Transaction,
  index: TaskIndex,
  service: ServiceRecord,
  logins: readonly AuthConfig[],
): void {
  const login = loginFor(service.spec.Container, logins);
  const known = loginTable.get(transaction, service.id) ?? [];
  if (login === undefined || known.some((one) => deepEqual(one, login))) return;
  loginTable.put(transaction, service.id, [
    ...known.filter(({ Registry }) => Registry !== login.Registry),
    login,
  ]);
  // The former tasks may have failed for want of this login. Their successors need not wait any longer.
  for (const task of index.tasksOf(service.id))
    if (task.status.state === "pending" && task.spec.notBefore > 0)
      taskTable.put(transaction, taskKey(task), { ...task, spec: { ...task.spec, notBefore: 0 } });
}

/** Returns the login for the image of a service or a task. */
export function loginFor(
  { Command: { Image } }: ServiceSpec["Container"],
  logins: readonly AuthConfig[],
): AuthConfig | undefined {
  return Image === undefined
    ? undefined
    : logins.find(({ Registry }) => Registry === parseImageName(Image).registry);
}

/** Returns the data of a task's secret or config in base64, for the task's node. Throws TASK_NOT_FOUND and SECRET_NOT_FOUND. */
export function secretOfTask(reader: StoreReader, node: Id, task: Id, secret: Id): string {
  const isOfTask =
    templateToStart(reader, node, task).secrets?.some((file) => file.secret === secret) === true;
  const data = isOfTask ? dataTable.get(reader, secret) : undefined;
  if (data !== undefined) return data;
  throw new WeftError("SECRET_NOT_FOUND", "a secret or a config of the task has been removed");
}

/** Returns the login for a task's image, for the task's node. Throws TASK_NOT_FOUND. */
export function loginOfTask(reader: StoreReader, node: Id, task: Id): AuthConfig | undefined {
  const { service, container } = templateToStart(reader, node, task);
  return loginFor(container, loginTable.get(reader, service) ?? []);
}

/** A node that was drained, or whose task has ended, has no more right to the task's secrets. */
function templateToStart(reader: StoreReader, node: Id, id: Id): TaskTemplate {
  const task = taskTable.get(reader, taskKey({ id, node }));
  if (task !== undefined && task.spec.desiredState === "running" && !hasEnded(task))
    return templateFor(reader, task);
  throw new WeftError("TASK_NOT_FOUND", "this node has no such task to run");
}
