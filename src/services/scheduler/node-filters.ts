import type { NodeRecord } from "../../cluster/index.ts";
import { byteSizeText } from "../../core/index.ts";
import type { ServiceRecord, TaskTemplate } from "../model/records.ts";
import type { NodeLoad } from "./node-load.ts";
import type { ServiceSpread } from "./service-spread.ts";

/** A task's requirements, and the current node load to check them against. */
export interface Demand {
  readonly service: Pick<ServiceRecord, "spec">;
  readonly template: TaskTemplate;
  readonly load: NodeLoad;
  readonly spread: Pick<ServiceSpread, "count">;
  /** The maximum number of replicas per node while the cluster recovers from an outage. */
  readonly recoveryShare?: number | undefined;
  /** Set if the task is stuck on another node. */
  readonly isMove?: boolean;
}

export type Requirement = "backlog" | "host-ports" | "replica-limit" | "memory" | "cpus" | "recovery-share";

/** Returns the first placement requirement that a node fails. Adding load never makes a node qualify. */
export function unmetRequirement({ id, machine }: NodeRecord, demand: Demand): Requirement | undefined {
  const { service, template, load, spread, recoveryShare, isMove } = demand;
  // A node with a backlog would do no better. This also rules out the node that the task is stuck on.
  if (isMove && load.hasBacklog(id)) return "backlog";
  if (template.ports.some((port) => load.hasPort(id, port))) return "host-ports";
  const max = service.spec.MaxReplicasPerNode;
  if (max > 0 && spread.count(id) >= max) return "replica-limit";
  const { reserved } = template;
  if (reserved && machine) {
    if (load.reserved(id, "memory") + reserved.Memory > machine.memory) return "memory";
    if (load.reserved(id, "processors") + reserved.NanoCpus > machine.cpus * 1e9) return "cpus";
  }
  if (recoveryShare !== undefined && spread.count(id) >= recoveryShare) return "recovery-share";
  return undefined;
}

/** Describes a node that meets the requirement, as in "a node that has 2 CPUs left to reserve". */
export function describeRequirement(requirement: Requirement, { service, template }: Demand): string {
  return {
    backlog: "is keeping up with its tasks",
    "host-ports": "has the required host ports available",
    "replica-limit": `is below the limit of ${service.spec.MaxReplicasPerNode} replicas per node`,
    memory: `has ${byteSizeText(template.reserved?.Memory ?? 0)} of memory left to reserve`,
    cpus: `has ${(template.reserved?.NanoCpus ?? 0) / 1e9} CPUs left to reserve`,
    "recovery-share": "needs another replica yet (waiting up to two minutes for the other nodes to boot)",
  }[requirement];
}
