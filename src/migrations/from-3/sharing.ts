// 1.0.0-rc.1 let any tasks write to the same storage. Nodes refuse a second copy of a program unless the managers have
// approved it, so the sharing that services already state is approved here. Otherwise, their tasks couldn't be replaced.

import { z } from "zod";
import { deepEqual } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { AnyRecord, pathInKey, rewrite } from "../records.ts";
import {
  hasReplicas,
  type Mount,
  persistentMounts,
  repositoryOf,
  type Service,
  sourceOf,
  storageOf,
} from "./services.ts";

/** Writes the `shared-storage` records, and passes the approval on to the existing tasks. */
export function deriveSharing(transaction: Transaction, services: readonly Service[]): void {
  const uses = services.flatMap((service) =>
    persistentMounts(service)
      .filter((mount) => !service.tasks.some((task) => storageOf(task, mount) === "disposable")) // such as a file
      .map((mount) => ({ service, mount })),
  );
  const sharers = new Set<string>();
  for (const [storage, users] of Map.groupBy(uses, ({ service, mount }) => sourceOf(mount, service, 1))) {
    const reasons = new Set(users.flatMap(({ service, mount }) => ownSharing(service, mount)));
    if (users.some((one) => users.some((other) => areTwins(one.service, other.service))))
      reasons.add("services");
    if (reasons.size === 0) continue;
    transaction.put(`shared-storage/${pathInKey(storage)}`, [...reasons]);
    for (const { service } of users) sharers.add(service.id);
  }

  const Task = z.looseObject({ service: z.string(), node: z.string().optional(), spec: AnyRecord });
  rewrite(transaction, "tasks/", Task, (task) => {
    const isAssigned = task.node !== undefined && task.spec.desiredState === "running";
    return isAssigned && sharers.has(task.service)
      ? { ...task, spec: { ...task.spec, sharing: "tasks" } }
      : task;
  });
}

/** Lists the reasons why several of a service's own tasks could write to a mount concurrently. */
function ownSharing(service: Service, { Source }: Mount): readonly string[] {
  const { Mode, Update, Rollback } = service.spec;
  const isShared = hasReplicas(service) && !Source.includes(".Task.Slot");
  const overlaps = !Mode.endsWith("-job") && [Update.Order, Rollback?.Order].includes("start-first");
  return [...(isShared ? ["replicas"] : []), ...(overlaps ? ["start-first"] : [])];
}

/** Whether two services run the same program on the same node. */
function areTwins(one: Service, other: Service): boolean {
  const programOf = (service: Service) => {
    const { Entrypoint, Args } = service.spec.Container.Command;
    return [repositoryOf(service), Entrypoint, Args];
  };
  const nodesOf = ({ tasks }: Service) =>
    new Set(tasks.flatMap(({ node, status }) => (status.state === "running" ? [node] : [])));
  return (
    one !== other &&
    deepEqual(programOf(one), programOf(other)) &&
    !nodesOf(one).isDisjointFrom(nodesOf(other))
  );
}
