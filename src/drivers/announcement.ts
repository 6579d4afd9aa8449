import type { Backend } from "../balancer/index.ts";
import type { Id, IpAddress, MacAddress } from "../core/index.ts";
import type { LabelDigests } from "../policy/index.ts";
import type { HeldObject } from "../reconciler/index.ts";

/** An endpoint of this host, or the host's own address in a network, as the other hosts of the cluster hear of it. */
export interface Announcement {
  readonly id: Id;
  readonly network: Id;
  /** The names by which others find the endpoint. A host's own address has none. */
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
  readonly macAddress: MacAddress;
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
