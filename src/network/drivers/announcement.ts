import { createHash } from "node:crypto";
import type { Id, IpAddress, MacAddress } from "../../core/index.ts";
import type { ResourceObject, Wanted } from "../../linux/reconciler/index.ts";
import type { Backend } from "../load-balancer/index.ts";
import type { LabelDigests } from "../policy-rules/index.ts";
import type { TableEntry } from "./results.ts";

/** A record published to other hosts: an endpoint, a host's network address, or a driver table entry. */
export interface Announcement {
  readonly id: Id;
  readonly network: Id;
  /** The endpoint's DNS names. Empty for a host address. */
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
  /** Set only if weft programs the data path to the endpoint itself. */
  readonly macAddress?: MacAddress | undefined;
  /** Set for a driver table entry, which has no names or addresses. */
  readonly entry?: TableEntry | undefined;
  /** Set if the endpoint belongs to a service task. */
  readonly backend?: Backend | undefined;
  /** Digests of the container's labels, for policy selectors. Unset until the labels are known. */
  readonly labels?: LabelDigests | undefined;
  /** When the endpoint joined its sandbox (Unix time in ms). */
  readonly since?: number | undefined;
  /** Driver-specific data for the drivers on other hosts. */
  readonly announced?: Readonly<Record<string, string>> | undefined;
}

/** The `type` of a {@link ResourceObject} whose `spec` is an {@link Announcement}. */
export const announcementType = "announcement";

/** Returns the desired-state object that announces an endpoint to other hosts. */
export function announced(spec: Announcement): ResourceObject {
  return { kind: "resource", type: announcementType, id: spec.id, spec, within: [] };
}

/** Returns the desired-state object that announces a driver table entry to other hosts. */
export function announcedEntry(network: Id, entry: TableEntry): Wanted {
  const name = JSON.stringify([network, entry.table, entry.key]);
  const id = createHash("sha256").update(name).digest("hex") as Id; // 64 hexadecimal digits
  return { object: announced({ id, network, names: [], addresses: [], entry }) };
}
