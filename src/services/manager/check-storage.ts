// Applies the storage rules to a request. See ../storage/rules.ts.

import { isJob, type ServiceSpec } from "../../api/index.ts";
import type { Id } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { unmetRequirement } from "../scheduler/node-filters.ts";
import { templateOf } from "../scheduler/task-template.ts";
import { storageTable, writeStorage } from "../storage/record.ts";
import type { ServiceChanges, StorageFacts, StorageRequest } from "../storage/request.ts";
import { applyRules } from "../storage/rules.ts";
import { restarted, type ServiceDeps } from "./put-service.ts";
import type { StackProblems } from "./stack-problems.ts";

/** Stands in for the ID of a service that does not exist yet. */
const noId = "0".repeat(64) as Id; // 64 hexadecimal digits

/** How a request changes the stored services, beyond what it has written. */
export interface RequestScope extends Omit<ServiceChanges, "after"> {
  /** The specs that it has yet to write. */
  readonly pending?: readonly ServiceSpec[];
  /** The names of the services that it has yet to remove. */
  readonly pruned?: readonly string[];
}

/**
 * Every request that can start a task calls this in its transaction, after writing its services, so a refusal
 * changes nothing. Throws VOLUME_CONFLICT, VOLUME_IN_USE or IMAGE_UNAVAILABLE, or adds them to `problems`. Returns
 * the names of the services that it has restarted, because they ran away from their storage.
 */
export function checkStorage(
  transaction: Transaction,
  deps: Pick<ServiceDeps, "index" | "clock">,
  request: StorageRequest,
  scope: RequestScope,
  problems?: StackProblems,
): readonly string[] {
  const verdict = applyRules(storageFacts(transaction, deps, request, scope));
  for (const { service, error } of verdict.problems)
    if (problems === undefined) throw error;
    else if (service === undefined) problems.report(error);
    else problems.add("service", service, error);
  writeStorage(transaction, verdict.writes);

  // An update replaces the outdated tasks anyway, and a job's task ends by itself.
  const needsRestart = ({ id, spec, taskVersion }: ServiceRecord) =>
    !isJob(spec) &&
    !scope.pending?.some(({ Name }) => Name === spec.Name) &&
    verdict.misplaced.some((task) => task.service === id && task.spec.version === taskVersion);
  const services = verdict.misplaced.length === 0 ? [] : serviceTable.list(transaction).filter(needsRestart);
  for (const service of services)
    serviceTable.put(transaction, service.id, restarted(service, deps.clock.now()));
  return services.map(({ spec }) => spec.Name);
}

/** Collects the input of the rules. */
export function storageFacts(
  reader: StoreReader,
  { index, clock }: Pick<ServiceDeps, "index" | "clock">,
  request: StorageRequest,
  scope: RequestScope,
): StorageFacts {
  return {
    ...request,
    ...scope,
    after: servicesAfter(reader, scope),
    records: storageTable.list(reader),
    nodes: Array.from(index.nodes.all.values(), ({ node, status }) => ({
      node,
      isReady: status.state === "ready",
      tasks: index.load.tasks(node.id),
    })),
    tasksOf: (service) => index.tasksOf(service),
    hasRoom: (service, node) => {
      // A service that has yet to be written has no versions for its secrets, and they take no room.
      const template = templateOf({ ...service, spec: { ...service.spec, Secrets: [], Configs: [] } }, []);
      const demand = { service, template, load: index.load, spread: { count: () => 0 } };
      return unmetRequirement(node, demand) === undefined;
    },
    now: clock.now(),
  };
}

/**
 * Lists the services as they will be once a request is complete. The order decides which get the least loaded nodes,
 * so it must not depend on their IDs, which differ in a dry run.
 */
export function servicesAfter(
  reader: StoreReader,
  { pending = [], pruned = [] }: Pick<RequestScope, "pending" | "pruned">,
): ServiceChanges["after"] {
  const stored = new Map(serviceTable.list(reader).map((service) => [service.spec.Name, service]));
  const replaced = [...pruned, ...pending.map(({ Name }) => Name)];
  return [
    ...stored.values().filter(({ spec }) => !replaced.includes(spec.Name)),
    ...pending.map((spec) => ({ id: stored.get(spec.Name)?.id ?? noId, spec })),
  ].sort((a, b) => (a.spec.Name < b.spec.Name ? -1 : 1));
}
