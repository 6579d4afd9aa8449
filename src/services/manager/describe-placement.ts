import { uniqueNameOf } from "../../cluster/index.ts";
import { groupBy } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { localVolumes, projectOf, statefulSlots } from "../model/storage.ts";
import { writtenStorage } from "../model/survey.ts";
import { locateVolumes, nodeNames, possibleNodes } from "../scheduler/volume-placement.ts";

/**
 * Says where a stateful service runs and what ties it there, such as `on a, pinned by volume data (existing)`.
 * Returns undefined if nothing does, or if the same was true of `previous`.
 */
export function newPlacement(
  reader: StoreReader,
  service: ServiceRecord,
  previous: ServiceRecord | undefined,
): string | undefined {
  if (service.version === previous?.version) return undefined;
  const [now, before] = [service, previous].map((one) => one && describePlacement(reader, one));
  return now === "" || now === before ? undefined : now;
}

function describePlacement(reader: StoreReader, service: ServiceRecord): string {
  const pins = statefulSlots(service).flatMap((slot) => {
    // Name a node only if the scheduler has no choice.
    const [first, second] = possibleNodes(reader, service, slot);
    if (first === undefined) return []; // the scheduler reports why
    const where = second ? "on any eligible node, then pinned by" : `on ${uniqueNameOf(first)}, pinned by`;
    return describePins(reader, service, slot, second === undefined).map((what) => ({ where, what }));
  });
  return Array.from(
    groupBy(pins, ({ where }) => where),
    ([where, same]) => `${where} ${[...new Set(same.map(({ what }) => what))].join(" and ")}`,
  ).join("; ");
}

function describePins(
  reader: StoreReader,
  service: ServiceRecord,
  slot: number,
  isNodeKnown: boolean,
): readonly string[] {
  const project = projectOf(service.spec);
  const locations = locateVolumes(reader, service, slot).filter(({ evidence }) => evidence !== "empty");
  return localVolumes(service, slot).flatMap(({ name, isPerNode }) => {
    if (name === project?.Volume) return `directory ${project.Dir}`;
    const copy = locations.find((one) => one.name === name);
    if (copy?.evidence === "network") return [];
    if (isPerNode) return `volume ${name} (one copy per node)`;
    if (copy !== undefined)
      return `volume ${name} (existing${isNodeKnown ? "" : ` on ${nodeNames(reader, copy)}`})`;
    // A new volume pins its readers only if something writes to it.
    const written = serviceTable
      .list(reader)
      .flatMap(writtenStorage)
      .find((one) => one.name === name);
    if (written === undefined) return [];
    return `volume ${name} (${written.source === name ? "starts empty" : `backed by ${written.source}`})`;
  });
}
