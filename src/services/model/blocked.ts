import { z } from "zod";
import { ClusterTable } from "../../cluster/index.ts";
import { type Id, isWeftError } from "../../core/index.ts";
import { recordOf, type StoreReader } from "../../core/store/index.ts";
import { type ServiceRecord, serviceTable } from "./records.ts";

/** Services whose scheduling throws, by ID. A task can't hold the error, because creating it may be what fails. */
export const blockedTable = new ClusterTable({
  name: "blocked-services",
  schema: recordOf({ message: z.string(), version: z.number().optional() }),
  audience: "managers",
});

/** Returns why the scheduler can't act on a service, unless the service has changed since. */
export function whyBlocked(reader: StoreReader, id: Id): string | undefined {
  const blocked = blockedTable.get(reader, id);
  return blocked && blocked.version === readableService(reader, id)?.version ? blocked.message : undefined;
}

/** Looks up a service, skipping an unreadable record. The scheduler reports that in `weft status`. */
export function readableService(reader: StoreReader, id: string): ServiceRecord | undefined {
  try {
    return serviceTable.get(reader, id);
  } catch (error) {
    if (isWeftError(error, "STORE") && serviceTable.has(reader, id)) return undefined;
    throw error;
  }
}
