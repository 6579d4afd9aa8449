import type { NodeRecord } from "../../cluster/index.ts";
import { byteSizeText } from "../../core/index.ts";
import type { ServiceRecord, TaskTemplate } from "../model/records.ts";
import type { NodeLoad } from "./node-load.ts";
import type { ServiceSpread } from "./service-spread.ts";

/** A task's requirements, and the current node load to check them against. */
export interface Demand {
  readonly service: ServiceRecord;
  readonly template: TaskTemplate;
  readonly load: NodeLoad;
  readonly spread: Pick<ServiceSpread, "count">;
  /** The maximum number of replicas per node while the cluster recovers from an outage. */
  readonly recoveryShare?: number | undefined;
  /** Set if the task is stuck on another node. */
  readonly isMove?: boolean;
}

/** Returns undefined if the node qualifies, or else a phrase that completes "no eligible node …". */
type Filter = (node: NodeRecord, demand: Demand) => string | undefined;

const hasFreePorts: Filter = ({ id }, { template, load }) =>
  template.ports.some((port) => load.hasPort(id, port)) ? "has the required host ports available" : undefined;

const isBelowLimit: Filter = ({ id }, { service, spread }) => {
  const max = service.spec.MaxReplicasPerNode;
  return max > 0 && spread.count(id) >= max ? `is below the limit of ${max} replicas per node` : undefined;
};

const isBelowShare: Filter = ({ id }, { spread, recoveryShare }) =>
  recoveryShare !== undefined && spread.count(id) >= recoveryShare
    ? "needs another replica yet (waiting up to two minutes for the other nodes to boot)"
    : undefined;

/** A node with a backlog would do no better. This also rules out the node that the task is stuck on. */
const keepsUp: Filter = ({ id }, { load, isMove }) =>
  isMove && load.hasBacklog(id) ? "is keeping up with its tasks" : undefined;

const hasMemory: Filter = ({ id, machine }, { template: { reserved }, load }) =>
  reserved && machine && load.reserved(id, "memory") + reserved.Memory > machine.memory
    ? `has ${byteSizeText(reserved.Memory)} of memory left to reserve`
    : undefined;

const hasCpus: Filter = ({ id, machine }, { template: { reserved }, load }) =>
  reserved && machine && load.reserved(id, "processors") + reserved.NanoCpus > machine.cpus * 1e9
    ? `has ${reserved.NanoCpus / 1e9} CPUs left to reserve`
    : undefined;

/** Returns the first placement requirement that a node fails. Adding load never makes a node qualify. */
export function unmetRequirement(node: NodeRecord, demand: Demand): string | undefined {
  return (
    keepsUp(node, demand) ??
    hasFreePorts(node, demand) ??
    isBelowLimit(node, demand) ??
    hasMemory(node, demand) ??
    hasCpus(node, demand) ??
    isBelowShare(node, demand)
  );
}
