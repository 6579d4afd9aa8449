import type { NodeRecord } from "../../cluster/index.ts";
import { byteSizeText } from "../../core/index.ts";
import { hostPortsOf, type ServiceRecord, type TaskTemplate } from "../records.ts";
import type { NodeLoad } from "./node-load.ts";
import type { ServiceSpread } from "./service-spread.ts";

/** What a task asks of a node, and what the nodes have already. */
export interface Demand {
  readonly service: ServiceRecord;
  readonly template: TaskTemplate;
  readonly load: NodeLoad;
  readonly spread: Pick<ServiceSpread, "count">;
  /** The maximum number of replicas per node while the cluster recovers from an outage. */
  readonly recoveryShare?: number | undefined;
}

/** Returns what a node would need for a task, as the end of a sentence about a node. Undefined if this filter lets the node pass. */
type Filter = (node: NodeRecord, demand: Demand) => string | undefined;

const hasFreePorts: Filter = ({ id }, { template, load }) =>
  hostPortsOf(template).some((port) => load.hasPort(id, port)) ? "has its published ports free" : undefined;

const isBelowLimit: Filter = ({ id }, { service, spread }) => {
  const most = service.spec.MaxReplicasPerNode;
  return most > 0 && spread.count(id) >= most ? `is below the limit of ${most} replicas per node` : undefined;
};

const isBelowShare: Filter = ({ id }, { spread, recoveryShare }) =>
  recoveryShare !== undefined && spread.count(id) >= recoveryShare
    ? "needs another replica yet: waiting up to two minutes for the other nodes to boot"
    : undefined;

const hasMemory: Filter = ({ id, machine }, { template: { reserved }, load }) =>
  reserved && machine && load.reserved(id, "memory") + reserved.Memory > machine.memory
    ? `has ${byteSizeText(reserved.Memory)} of memory left to reserve`
    : undefined;

const hasProcessors: Filter = ({ id, machine }, { template: { reserved }, load }) =>
  reserved && machine && load.reserved(id, "processors") + reserved.NanoCpus > machine.cpus * 1e9
    ? `has ${reserved.NanoCpus / 1e9} CPUs left to reserve`
    : undefined;

/** Returns the refusal of the first filter that a node does not pass. More load never ends a refusal. */
export function lackOf(node: NodeRecord, demand: Demand): string | undefined {
  return (
    hasFreePorts(node, demand) ??
    isBelowLimit(node, demand) ??
    hasMemory(node, demand) ??
    hasProcessors(node, demand) ??
    isBelowShare(node, demand)
  );
}
