import { createHash } from "node:crypto";
import type { Backend } from "../balancer/index.ts";
import type { Id, IpAddress, MacAddress } from "../core/index.ts";
import type { LabelDigests } from "../policy/index.ts";
import type { HeldObject, Wanted } from "../reconciler/index.ts";
import type { TableEntry } from "./answers.ts";

/** What the other hosts of the cluster hear of: an endpoint, the host's own address in a network, or an entry of a driver's table. */
export interface Announcement {
  readonly id: Id;
  readonly network: Id;
  /** The names by which others find the endpoint. A host's own address has none. */
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
  /** Absent unless weft itself plans the way to the endpoint. */
  readonly macAddress?: MacAddress | undefined;
  /** Set for an entry of a driver's table, which has no names and no addresses. */
  readonly entry?: TableEntry | undefined;
  /** Set if the endpoint belongs to a task of a service. */
  readonly backend?: Backend | undefined;
  /** The container's labels, as policies select it. Absent while they are unknown. */
  readonly labels?: LabelDigests | undefined;
  /** What the endpoint's driver tells the drivers on the other hosts. */
  readonly announced?: Readonly<Record<string, string>> | undefined;
}

/** The type of held objects that announce an endpoint. Their `spec` is an {@link Announcement}. */
export const announcementType = "announcement";

/** Returns the held object by which the other hosts hear of an endpoint. */
export function announced(spec: Announcement): HeldObject {
  return { kind: "held", type: announcementType, id: spec.id, spec, within: [] };
}

/** Returns the object by which the other hosts hear of an entry. */
export function announcedEntry(network: Id, entry: TableEntry): Wanted {
  const name = JSON.stringify([network, entry.table, entry.key]);
  const id = createHash("sha256").update(name).digest("hex") as Id; // 64 hexadecimal digits
  return { object: announced({ id, network, names: [], addresses: [], entry }) };
}
