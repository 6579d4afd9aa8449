// Each deploy records what it replaced, and a rollback is a deploy that puts that back. A deploy that follows an
// unfinished or failed one adds to its record, so the steps of one deploy are undone together, and the target is
// the last deploy whose updates and jobs succeeded. A rollback keeps the record, so repeating it retries it.

import { isJob, type ServiceSpec, type StackChange, type StackRollback, StackSpec } from "../../api/index.ts";
import { deepEqual, stackLabel, WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import type { Policy } from "../../network/policy-rules/index.ts";
import { isOneOff } from "../model/jobs.ts";
import { type LastDeploy, lastDeployTable } from "../model/last-deploy.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { loginTable } from "../secrets/index.ts";
import { isUnfinished, lastGoodVersion, type ServiceDeps } from "./put-service.ts";
import { statusOfServices } from "./service-status.ts";

/** Whether deploying a spec would run a job. A rollback leaves such services alone. */
function runsWhenDeployed(spec: ServiceSpec): boolean {
  return isJob(spec) && spec.Schedule === undefined;
}

/** Returns a stack's services by name. */
export function servicesInStack(reader: StoreReader, stack: string): ReadonlyMap<string, ServiceRecord> {
  const own = serviceTable
    .list(reader)
    .filter((one) => one.spec.Labels[stackLabel] === stack && !isOneOff(one));
  return new Map(own.map((service) => [service.spec.Name, service]));
}

/** A deploy request that has just been applied. `services` and `policies` are the stack's before the request. */
interface AppliedStep {
  readonly stack: string;
  readonly services: ReadonlyMap<string, ServiceRecord>;
  readonly policies: readonly Policy[];
  readonly changesPolicies: boolean;
  readonly isLastStep: boolean;
  readonly isRollback: boolean;
}

/** Updates a stack's rollback target, or deletes it along with the stack's services. */
export function recordDeploy(transaction: Transaction, deps: ServiceDeps, step: AppliedStep): void {
  const { stack, services: before, policies, isLastStep } = step;
  const after = servicesInStack(transaction, stack);
  const last = before.size === 0 ? undefined : lastDeployTable.get(transaction, stack);
  if (after.size === 0) return void lastDeployTable.delete(transaction, stack);
  const names = [...new Set([...before.keys(), ...after.keys()])];
  const changed = names.filter((name) => !deepEqual(before.get(name)?.spec, after.get(name)?.spec));
  const versions = Object.fromEntries(
    [...after].flatMap(([name, { version }]) =>
      version === before.get(name)?.version ? [] : [[name, version]],
    ),
  );

  // A rollback, a retry or a deploy without changes keeps the target.
  if (step.isRollback || (changed.length === 0 && !step.changesPolicies)) {
    const isPartial = last?.isPartial === true && !isLastStep;
    const next = last && { ...last, isPartial, versions: { ...last.versions, ...versions } };
    if (next !== undefined && !deepEqual(next, last)) lastDeployTable.put(transaction, stack, next);
    return;
  }
  const isContinued = last !== undefined && (last.isPartial || hasFailed(transaction, deps, last, before));
  const base = isContinued ? last : { isFirst: before.size === 0, services: [], policies };
  const services = changed.map((name) => {
    const service = before.get(name);
    const earlier = base.services.find((one) => one.name === name);
    const entry = earlier ?? { name, before: service && lastGoodVersion(service).spec };
    return { ...entry, replicas: after.get(name)?.spec.Replicas };
  });
  lastDeployTable.put(transaction, stack, {
    ...base,
    isPartial: !isLastStep,
    services: [...base.services.filter(({ name }) => !changed.includes(name)), ...services],
    versions: { ...(last?.isPartial && last.versions), ...versions },
  });
}

/** Whether a rollout that a deploy started has failed or is still in progress. */
function hasFailed(
  reader: StoreReader,
  { index, clock }: ServiceDeps,
  { versions }: LastDeploy,
  services: ReadonlyMap<string, ServiceRecord>,
): boolean {
  const deployed = Object.keys(versions).flatMap((name) => services.get(name) ?? []);
  return statusOfServices(reader, index, deployed, clock.now(), () => false).some((service) => {
    const { spec, update, problems } = service;
    const version = versions[spec.Name] ?? 0;
    // Only lasting evidence counts. A service that is down now may have worked for months after the deploy.
    if (update === undefined)
      return runsWhenDeployed(spec) && service.version === version && problems.length > 0;
    return update.failure?.version === version || (update.since <= version && isUnfinished(service));
  });
}

/**
 * Returns the deploy that undoes a stack's last one, and a notice for each job that it leaves alone. Throws
 * STACK_NOT_FOUND, or INVALID_REQUEST if there is no previous deploy.
 */
export function planRollback(
  reader: StoreReader,
  stack: string,
  { Step, ...options }: StackRollback,
): { readonly deploy: StackSpec; readonly jobs: readonly StackChange[] } {
  const current = servicesInStack(reader, stack);
  if (current.size === 0)
    throw new WeftError("STACK_NOT_FOUND", `stack ${stack} not found. Run weft stack ls to list stacks`);
  const last = lastDeployTable.get(reader, stack);
  if (last === undefined || last.isFirst)
    throw new WeftError(
      "INVALID_REQUEST",
      `stack ${stack} has no previous successful deploy to roll back to`,
    );

  const jobs = last.services.filter(({ name, before }) => {
    const spec = before ?? current.get(name)?.spec;
    return spec !== undefined && runsWhenDeployed(spec);
  });
  const undone = last.services.filter((service) => !jobs.includes(service));
  const restored = undone.flatMap(({ name, before, replicas }) => {
    const count = current.get(name)?.spec.Replicas;
    const isScaledManually = count !== undefined && count !== replicas;
    return before === undefined ? [] : { ...before, Replicas: isScaledManually ? count : before.Replicas };
  });
  // These are listed so that they aren't pruned, but are in no step, which would retry their failures.
  const kept = [...current.values()].filter(({ spec }) => !undone.some(({ name }) => name === spec.Name));
  const names = restored.map(({ Name }) => Name);
  // Pruning a service deleted its registry credentials, so it gets those of the other services.
  const recreates = names.some((name) => !current.has(name));
  const AuthConfigs = recreates
    ? [...current.values()].flatMap(({ id }) => loginTable.get(reader, id) ?? [])
    : [];
  return {
    deploy: {
      ...StackSpec.parse({ ...options, Services: [], Prune: true }),
      Services: [...restored, ...kept.map(({ spec }) => spec)],
      Policies: [...last.policies],
      Registries: { Resolve: "never", AuthConfigs, WithRegistryAuth: true },
      Step: {
        Services: names.filter((name) => Step?.Services.includes(name) ?? true),
        Pending: Step?.Pending ?? [],
      },
    },
    jobs: jobs.map(({ name }) => ({
      Kind: "service",
      Name: name,
      Action: "unchanged",
      Warnings: [`job ${name} is not rolled back or run again`],
    })),
  };
}
