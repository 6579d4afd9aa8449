// Volume validation and notices for commands that create or update a service.

import { isGlobal } from "../../api/index.ts";
import { type NodeRecord, nodeTable } from "../../cluster/index.ts";
import { WeftError } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { matches, mayRunOn } from "../model/constraints.ts";
import { isOneOff } from "../model/jobs.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { claimants, localVolumes, projectOf, statefulSlots, volumeBindingTable } from "../model/storage.ts";
import {
  isOn,
  isRequired,
  locateVolumes,
  nodeNames,
  type VolumeLocation,
} from "../scheduler/volume-placement.ts";
import { dataLeftBehind, inheritData } from "./data-checks.ts";
import { failFast, type Report, type StackProblems } from "./stack-problems.ts";
import type { StorageChange } from "./storage-change.ts";
import { checkWriters } from "./writer-checks.ts";

/**
 * Applies the storage rules to a request's services. Every request that can start a task calls this in its
 * transaction, so a refusal changes nothing. Throws VOLUME_CONFLICT if a replica would be separated from its data,
 * and VOLUME_IN_USE for a second writer. A deploy passes `problems` to collect them instead.
 */
export function checkStorage(
  transaction: Transaction,
  changes: readonly StorageChange[],
  problems?: StackProblems,
): void {
  const each = (check: (change: StorageChange, report: Report) => void) => {
    for (const change of changes) {
      const { Name } = change.service.spec;
      if (problems === undefined) check(change, failFast);
      else problems.check("service", Name, () => check(change, (one) => problems.add("service", Name, one)));
    }
  };
  const left = new Set<string>();
  each((change) => {
    if (isOneOff(change.service)) return;
    if (change.previous === undefined) inheritData(transaction, change);
    checkVolumePlacement(transaction, change.service);
    for (const data of dataLeftBehind(transaction, change))
      left.add(`${change.service.spec.Name} would leave behind ${data}`);
  });
  // The flag covers the whole request, so the error lists everything that it would allow.
  if (left.size > 0 && !changes.every(({ abandonsData }) => abandonsData))
    (problems?.report ?? failFast)(
      new WeftError(
        "VOLUME_CONFLICT",
        `a replica would start without its data: ${[...left].join("; ")}. Undo the change, or use --abandon-data to start without it`,
      ),
    );
  each((change, report) => change.service !== change.previous && checkWriters(transaction, change, report));
}

/** Throws VOLUME_CONFLICT if a replica can't run where its data is, or it's unclear which copy to use. */
export function checkVolumePlacement(reader: StoreReader, service: ServiceRecord): void {
  const { Name, Constraints, Replicas } = service.spec;
  const where = (location: VolumeLocation) => `volume ${location.name} is on ${nodeNames(reader, location)}`;
  const conflict = (message: string) => new WeftError("VOLUME_CONFLICT", message);
  for (const slot of statefulSlots(service)) {
    const locations = locateVolumes(reader, service, slot);
    const required = locations.filter(isRequired);
    for (const { name, isWritable } of localVolumes(service, slot)) {
      const isFound =
        volumeBindingTable.find(reader, "volume", name).length > 0 ||
        required.some((one) => one.name === name);
      if (isWritable && !isFound) assertNodesChecked(reader, service, name);
    }
    for (const location of locations) {
      const { name, evidence, isWritable, isPerNode } = location;
      const [excluded] = location.nodes
        .flatMap(({ id }) => nodeTable.get(reader, id) ?? [])
        .filter((node) => !matches(node, Constraints));
      if (excluded !== undefined && name === projectOf(service.spec)?.Volume)
        throw conflict(
          `its relative bind mounts are on ${excluded.hostname}, which the constraints of ${Name} exclude. To move the service, scale it to 0, copy the files and run weft volume release ${name}`,
        );
      const [copy] = ignoredCopies(reader, service, location);
      if (excluded !== undefined && copy !== undefined)
        throw conflict(
          `${where(location)}, which the constraints of ${Name} exclude, and ${copy.hostname} has a copy that may differ. To use that copy, run weft volume release --to ${copy.hostname} ${name}. To replace it, delete it with weft volume rm --node ${copy.hostname} ${name}, allow both nodes and run weft volume move ${name} ${copy.hostname}`,
        );
      if (excluded !== undefined)
        throw conflict(
          `${where(location)}, which the constraints of ${Name} exclude. To move the service, allow both nodes and run weft volume move ${name} NODE. To leave the data behind, scale it to 0 and run weft volume release --node ${excluded.hostname} ${name}`,
        );

      const usable = location.nodes.filter(({ id }) => required.every((other) => isOn(other, id)));
      if (usable.length === 0 && isRequired(location))
        throw conflict(
          `no node has all volumes of ${Name}: ${required.map(where).join("; ")}. Copy the data to one node, and select it with a node.hostname constraint`,
        );
      const copiesDiffer = isWritable && (evidence === "data" || evidence === "shared");
      if (copiesDiffer && usable.length > (isPerNode ? Replicas : 1))
        throw conflict(
          `${where(location)}, and the copies may differ. Choose one for ${Name} with a node.hostname constraint, or remove the others`,
        );
    }
  }
}

/** Returns other eligible nodes with data in a volume that is bound to one node. Omits released copies. */
function ignoredCopies(
  reader: StoreReader,
  { spec }: ServiceRecord,
  location: VolumeLocation,
): readonly NodeRecord[] {
  const { name, isPerNode } = location;
  const holders = new Set(volumeBindingTable.find(reader, "volume", name).map(({ node }) => node.id));
  if (isPerNode || holders.size !== 1) return [];
  return claimants(reader, name, "data").filter(
    (node) => !isOn(location, node.id) && matches(node, spec.Constraints),
  );
}

/** Throws VOLUME_CONFLICT if an eligible node has not reported whether it has the volume. */
export function assertNodesChecked(reader: StoreReader, service: ServiceRecord, volume: string): void {
  const unchecked = claimants(reader, volume, "unknown").find((node) => mayRunOn(service, node));
  if (unchecked !== undefined)
    throw new WeftError(
      "VOLUME_CONFLICT",
      `cannot check whether node ${unchecked.hostname} already has data in volume ${volume}. Retry when the node and its engine respond, or skip it with weft node drain ${unchecked.hostname}`,
    );
}

/** Returns warnings about copies of a service's volumes that it won't use, or that will diverge. */
export function volumeNotices(reader: StoreReader, service: ServiceRecord): readonly string[] {
  const { Name } = service.spec;
  if (isGlobal(service.spec) || localVolumes(service, 1).length === 0) return [];
  const slots = new Set([1, ...statefulSlots(service)]); // keeps notices stable when scaled to zero
  const locations = [...slots].flatMap((slot) => locateVolumes(reader, service, slot));
  const notices: string[] = [];
  for (const location of locations)
    for (const { hostname } of ignoredCopies(reader, service, location))
      notices.push(
        `service ${Name} uses volume ${location.name} on ${nodeNames(reader, location)}, but ${hostname} has a copy that may differ. To use that copy, scale the service to 0 and run weft volume release --to ${hostname} ${location.name}`,
      );

  const volumes = localVolumes(service, 1).filter(
    ({ name }) => !locations.some((one) => one.name === name && one.evidence === "network"),
  );
  for (const { name } of volumes) {
    const unused = claimants(reader, name, "data", "released").filter(
      ({ id }) => !locations.some((one) => one.name === name && isOn(one, id)),
    );
    if (unused.length > 0 && !locations.some((one) => one.name === name && isRequired(one)))
      notices.push(
        `service ${Name} starts with an empty volume ${name} unless it is constrained to ${unused.map(({ hostname }) => hostname).join(" or ")}, where an older copy exists`,
      );
  }
  for (const { name, isPerNode } of volumes)
    if (isPerNode)
      notices.push(
        `volume ${name} of service ${Name} spans nodes: replicas on the same node write to the same files, and other nodes get separate, unsynchronized copies`,
      );
    else if (isUsedElsewhere(reader, service, name))
      notices.push(
        `volume ${name} of service ${Name} spans nodes: each node has a separate copy, and they are not synchronized`,
      );
  return [...new Set(notices)];
}

/** Whether another service uses the volume on nodes that this service's constraints exclude. */
function isUsedElsewhere(reader: StoreReader, { spec }: ServiceRecord, volume: string): boolean {
  const nodes = nodeTable.list(reader).filter((node) => matches(node, spec.Constraints));
  const sharers = serviceTable
    .list(reader)
    .filter(
      (other) => other.spec.Name !== spec.Name && localVolumes(other, 1).some(({ name }) => name === volume),
    );
  return (
    sharers.some((other) => !nodes.some((node) => matches(node, other.spec.Constraints))) ||
    volumeBindingTable
      .find(reader, "volume", volume)
      .some(({ node }) => !nodes.some(({ id }) => id === node.id))
  );
}
