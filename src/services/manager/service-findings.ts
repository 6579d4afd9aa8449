// Everything that a manager knows to be wrong with its services and deploys, from the records alone.

import {
  defineFindings,
  deployFindings,
  type Finding,
  listenAdvice,
  type PortProblem,
  runChecks,
  runFinding,
  scheduleFindings,
  since,
} from "../../api/index.ts";
import type { ManagerDeps } from "../../cluster/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { hasEnded, serviceTable } from "../model/records.ts";
import { messageWithHint } from "../scheduler/update.ts";
import { routeFindings } from "./check-routes.ts";
import { allHistories } from "./deploy-views.ts";
import { scheduleStatus } from "./schedule-status.ts";
import type { ServiceStatus } from "./service-status.ts";
import { configurationFindings } from "./service-warnings.ts";
import { Services } from "./services.ts";

/** `task` names a task that has ended, whose log may show the cause. */
type Failure = { service: string; message: string; task: string | undefined };

const finding = defineFindings({
  "service/update-paused": (a: Failure & { isRestart: boolean }) => [
    "problem",
    `update paused: ${a.message}`,
    `fix the problem and retry the update${a.isRestart ? "" : `, or run \`weft service rollback ${a.service}\``}`,
  ],
  "service/crash-loop": (a: Failure & { more: number }) => [
    "problem",
    andMore(`keeps restarting. Task ${a.task} ended last: ${a.message}`, a.more),
    `see \`weft service ps ${a.service}\` and \`weft service logs ${a.service}\``,
  ],
  "service/tasks-missing": (a: Failure & { more: number }) => [
    "problem",
    andMore(a.message, a.more),
    `see \`weft service ps ${a.service}\` and \`weft service logs ${a.service}\``,
  ],
  "service/port-closed": (a: { code: PortProblem["Code"]; message: string; more: number }) => [
    a.code === "no-udp-listener" ? "warning" : "problem", // many servers leave a UDP port closed
    andMore(a.message, a.more),
    portAdvice[a.code],
  ],
  "service/unbalanced": (a: { service: string; node: string; target: string | undefined }) => [
    "warning",
    `all replicas are on node ${a.node} even though other nodes are eligible`,
    a.target === undefined
      ? `spread the replicas with \`weft service restart ${a.service}\``
      : `spread the replicas with \`weft node activate --rebalance ${a.target}\``,
  ],
});

const andMore = (first: string, more: number) => (more > 0 ? `${first} (and ${more} more)` : first);

const portAdvice: Readonly<Record<PortProblem["Code"], string>> = {
  "port-unavailable": "free the port on that node",
  "no-matching-address": "assign a matching address to a node, or publish the port on a different address",
  "no-tcp-listener": listenAdvice,
  "no-udp-listener": listenAdvice,
};

/** Reports the problems of all services and stacks. */
export function serviceFindings(manager: ManagerDeps): Promise<readonly Finding[]> {
  const { store } = manager;
  const services = Services.of(manager);
  return runChecks({
    services: () => services.status().flatMap(statusFindings),
    "service settings": () => configurationFindings(store, services.listed()),
    routes: () => routeFindings(store, services.listed()),
    deploys: () => allHistories(store).flatMap(deployFindings),
  });
}

/** Reports a service's missing or crashing tasks, paused update, scheduled runs, closed ports and crowded replicas. */
export function statusFindings(status: ServiceStatus): readonly Finding[] {
  const { spec, update, runs, crowding } = status;
  const service = spec.Name;
  const closed = status.closedPorts.filter(({ IsUnused }) => !IsUnused);
  const paused =
    update?.state === "paused" &&
    since(
      update.changed,
      finding("service/update-paused", service, {
        service,
        message: update.message,
        task: update.failure?.task,
        isRestart: update.isRestart === true,
      }),
    );
  return [
    ...(paused ? [paused] : []),
    ...taskFindings(status),
    ...(runs === undefined ? [] : scheduleFindings(service, runs)),
    ...closed
      .slice(0, 1)
      .map(({ Code, Message }) =>
        finding("service/port-closed", service, { code: Code, message: Message, more: closed.length - 1 }),
      ),
    ...status.warnings.filter(
      ({ Reason }) => Reason !== "service/keeps-exiting" || status.crashLoops.length === 0,
    ),
    ...(crowding === undefined
      ? []
      : [
          finding("service/unbalanced", service, {
            service,
            node: crowding.node,
            target: crowding.rebalanceTo,
          }),
        ]),
  ];
}

/** A crash loop stays one finding, whether or not its task is running at the moment. */
function taskFindings({ spec, problems, crashLoops }: ServiceStatus): readonly Finding[] {
  const service = spec.Name;
  const others = problems.filter(({ task }) => !crashLoops.some((loop) => loop.task === task));
  return [
    ...crashLoops.slice(0, 1).map(({ task, since: start }) => {
      const args = { service, task: task.name, message: messageWithHint(task), more: crashLoops.length - 1 };
      return since(start, finding("service/crash-loop", service, args));
    }),
    ...others.slice(0, 1).map(({ message, task }) => {
      const ended = task && hasEnded(task) ? task : undefined;
      const args = { service, message, task: ended?.name, more: others.length - 1 };
      return since(ended?.status.changed, finding("service/tasks-missing", service, args));
    }),
  ];
}

/**
 * Reports the latest failed deploy of each stack and the latest failed run of each scheduled job, even if a later one
 * has replaced it in the list of problems. `now` is in Unix ms.
 */
export function latestFailures(reader: StoreReader, now: number): readonly Finding[] {
  const deploys = allHistories(reader).flatMap((history) => {
    const at = history.findIndex(({ State }) => State === "failed");
    return at < 0 ? [] : deployFindings(history.slice(at));
  });
  const runs = serviceTable.list(reader).flatMap((service) => {
    const run = scheduleStatus(reader, service, now)?.History.find(({ Result }) => Result === "failed");
    return run === undefined ? [] : runFinding(service.spec.Name, { ...run, Result: "failed" });
  });
  return [...deploys, ...runs];
}
