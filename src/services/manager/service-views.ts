// Converts services to their API form.

import { findingText, type Service } from "../../api/index.ts";
import { networkTable } from "../../cluster/index.ts";
import { compact, messageOf, timeText } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { missingData } from "../scheduler/storage-placement.ts";
import { boundNodes, type StorageView, viewOf } from "../storage/pins.ts";
import type { ServiceStatus } from "./service-status.ts";

export function serviceViews(reader: StoreReader, statuses: readonly ServiceStatus[]): readonly Service[] {
  const networks = new Map(networkTable.list(reader).map(({ id, name }) => [id, name]));
  const storage = viewOf(reader);
  return statuses.map(({ update, ...service }) => ({
    Id: service.id,
    Created: timeText(service.created),
    Updated: timeText(service.updated),
    Version: service.version,
    Spec: service.spec,
    Running: service.running,
    ...(service.unknown > 0 && { Unknown: service.unknown }),
    Desired: service.desired,
    VirtualIPs: Object.fromEntries(
      service.virtuals.map(({ network, vips }) => [networks.get(network), vips]),
    ),
    Converged: service.isSettled,
    Stable: service.isStable,
    Warnings: [
      ...service.warnings.map(findingText),
      ...(service.runs?.Obstacle
        ? [`job ${service.spec.Name} will miss its next run, because ${service.runs.Obstacle}`]
        : []),
    ],
    ...compact({
      Completed: service.completed,
      ScheduleStatus: service.runs,
      FailedTask: service.failedTask,
      WaitingFor: service.waitingFor,
      AllReplicasOn: service.crowding?.node,
      RebalanceTo: service.crowding?.rebalanceTo,
    }),
    ClosedPorts: [...service.closedPorts],
    Problems: problemsOf(service),
    ...storageOf(reader, storage, service),
    ...(update && {
      UpdateStatus: {
        State: update.state,
        Message: update.message,
        Changed: timeText(update.changed),
        Version: update.since,
        ...(service.previous === undefined && !update.isRestart && { IsRollback: true as const }),
        ...compact({ IsRestart: update.isRestart, FailedVersion: update.failure?.version }),
      },
    }),
  }));
}

function problemsOf({ problems }: Pick<ServiceStatus, "problems">): string[] {
  return problems.map(({ message }) => message);
}

/** Describes where a service's data is. An error becomes one of its problems, so that a listing still works. */
function storageOf(reader: StoreReader, view: StorageView, service: Omit<ServiceStatus, "update">) {
  try {
    return {
      BoundNodes: boundNodes(view, service),
      ...compact({ MissingData: missingData(reader, view, service) }),
    };
  } catch (error) {
    return {
      BoundNodes: {},
      Problems: [...problemsOf(service), `cannot locate its data: ${messageOf(error)}`],
    };
  }
}
