// Gathers what route-conflicts.ts and lost-routes.ts need from the store.

import { defineFindings, type Finding, type ServiceSpec } from "../../api/index.ts";
import { stackLabel } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { pendingServices } from "../model/deploys.ts";
import { isOneOff } from "../model/jobs.ts";
import { hasEnded, type ServiceRecord, serviceTable } from "../model/records.ts";
import { proxyPortsOf } from "../model/served-ports.ts";
import { type TaskIndex, templateFor } from "../scheduler/task-index.ts";
import { lostRoutes } from "./lost-routes.ts";
import { proxyOf, proxySetup, reaches } from "./proxy-warnings.ts";
import { lastGoodVersion } from "./put-service.ts";
import { claimsOf } from "./route-claims.ts";
import { type Claimant, newConflicts, standingConflicts } from "./route-conflicts.ts";
import { StackProblems } from "./stack-problems.ts";

const finding = defineFindings(
  {
    "service/proxy-conflict": (a: { services: readonly string[]; subject: string; message: string }) => [
      "problem",
      `${a.services.join(" and ")} both claim ${a.subject}`,
      a.message,
    ],
  },
  "predicted",
);

export interface RouteRequest {
  /** The stack of a deploy. Otherwise, each service's label names its stack. */
  readonly name?: string;
  /** For a deploy, the whole file. */
  readonly services: readonly ServiceSpec[];
  readonly prune?: boolean;
  readonly takesRoutes?: boolean | undefined;
}

interface Member {
  readonly stack: string | undefined;
  readonly spec: ServiceSpec;
}

/**
 * Adds TRAEFIK_CONFLICT to `problems` for each route that a request would take from another service, and
 * TRAEFIK_UNROUTABLE for each that it would break. Without a list, throws them. Call it before the transaction writes
 * any service.
 */
export function checkRoutes(
  reader: StoreReader,
  index: TaskIndex,
  request: RouteRequest,
  problems?: StackProblems,
): void {
  if (request.services.length === 0) return; // removing a stack asks for its routes to go
  const member = (spec: ServiceSpec): Member => ({ spec, stack: spec.Labels[stackLabel] });
  const wanted = request.services.map((spec) => ({ spec, stack: request.name ?? spec.Labels[stackLabel] }));
  const requested = new Set(wanted.map(({ spec }) => spec.Name));
  const isOwn = ({ stack }: Member) => stack === wanted[0]?.stack;
  const stays = (one: Member) => !requested.has(one.spec.Name) && !(request.prune && isOwn(one));

  const services = serviceTable.list(reader).filter((service) => !isOneOff(service));
  const current = services.map(({ spec }) => member(spec));
  const changing = [...wanted, ...current.filter((one) => !stays(one))];
  if (!changing.some(({ spec }) => proxyPortsOf(spec) || proxyOf(reader, spec).length > 0)) return;
  const old = services.flatMap((service) => oldSpecs(reader, index, service)).map(member);
  const pending = pendingServices(reader).filter((one) => !isOwn(one));
  // Within a stack, only the result counts, so that a router can move from one service to another.
  const after = [...wanted, ...[...current, ...old.filter((one) => !isOwn(one)), ...pending].filter(stays)];
  const found = problems ?? new StackProblems();
  const conflicts = newConflicts({
    before: claimantsOf(reader, [...current, ...old, ...pending]),
    after: claimantsOf(reader, after),
    requested,
    takesRoutes: request.takesRoutes === true,
  });
  const setupOf = (members: readonly Member[]) => proxySetup(reader, members.map(labeledSpec));
  const lost = lostRoutes(setupOf(current), setupOf([...wanted, ...current.filter(stays)]));
  for (const { service, error } of [...conflicts, ...lost]) found.add("service", service, error);
  if (problems === undefined) found.throwIfAny();
}

/** Reports the conflicts that no request could refuse, such as those from before an upgrade. */
export function routeFindings(reader: StoreReader, services: readonly ServiceRecord[]): readonly Finding[] {
  const members = services.map(({ spec }) => ({ spec, stack: spec.Labels[stackLabel] }));
  const proxied = claimantsOf(reader, members).filter(({ proxies }) => proxies.length > 0);
  return standingConflicts(proxied).map(({ service, other, subject, message }) =>
    finding("service/proxy-conflict", service, { services: [service, other], subject, message }),
  );
}

/** A deploy's services get their stack's label only when they are written. */
function labeledSpec({ spec, stack }: Member): ServiceSpec {
  return stack === undefined ? spec : { ...spec, Labels: { ...spec.Labels, [stackLabel]: stack } };
}

/** Returns the specs that a service's old tasks still serve, or that an automatic rollback would restore. */
function oldSpecs(reader: StoreReader, index: TaskIndex, service: ServiceRecord): readonly ServiceSpec[] {
  const { spec } = service.previous ?? service;
  const tasks = index
    .tasksOf(service.id)
    .filter((task) => task.spec.version !== service.taskVersion && !hasEnded(task));
  const byTemplate = new Map(tasks.map((task) => [task.spec.template, task]));
  const running = [...byTemplate.values()].map((task) => ({
    ...spec,
    Container: templateFor(reader, task).container,
  }));
  const restored = lastGoodVersion(service).spec;
  return restored === service.spec ? running : [restored, ...running];
}

function claimantsOf(reader: StoreReader, members: readonly Member[]): readonly Claimant[] {
  const proxies = members.flatMap(({ spec }) => proxyOf(reader, spec));
  return members
    .filter(({ spec }) => proxyPortsOf(spec) !== undefined)
    .map(({ spec, stack }) => ({
      ...claimsOf(spec, stack),
      service: spec.Name,
      stack,
      proxies: proxies.filter((proxy) => reaches(proxy, spec)).map((proxy) => proxy.spec.Name),
    }));
}
