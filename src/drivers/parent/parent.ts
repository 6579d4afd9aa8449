import { z } from "zod";
import type { InterfaceAddress } from "../../core/index.ts";
import type { HostLink } from "../../facts/index.ts";
import type { IpvlanSpec, MacvlanSpec } from "../../kernel/index.ts";
import { recordOf } from "../../store/index.ts";

/** What a network asks for by its option `parent`. */
export interface ParentRequest {
  /** The name of the driver, for error messages. */
  readonly driver: string;
  /** The name of the link, as the user wrote it. */
  readonly parent: string;
  readonly use: ParentUse;
  /** The kind of link that endpoints will have on the parent. Absent for a bridge port. */
  readonly spec?: MacvlanSpec | IpvlanSpec | undefined;
}

/** How a network receives frames from its parent. The kernel allows one kind of receiver per link. */
export type ParentUse = "macvlan" | "macvlan passthru" | "ipvlan" | "bridge port";

/** A VLAN sub-interface that weft creates for the first network on it and deletes after the last one. */
const MadeParent = recordOf({
  origin: z.literal("created"),
  link: z.string(),
  /** The MTU of the link below, which the sub-interface gets too. */
  mtu: z.number(),
  vlan: recordOf({ parent: z.string(), id: z.number() }),
  /** False if the kernel runs without IPv6. */
  ipv6Available: z.boolean(),
});
export type MadeParent = z.infer<typeof MadeParent>;

/** A link that weft did not create. weft uses it, but never changes or deletes it. */
const AdoptedParent = recordOf({
  origin: z.literal("adopted"),
  link: z.string(),
  mtu: z.number(),
  /** Present if the link is a VLAN sub-interface; see HostVlan. */
  vlan: recordOf({
    parent: z.string().optional(),
    id: z.number(),
    protocol: z.enum(["802.1Q", "802.1ad"]),
  }).optional(),
});
export type AdoptedParent = z.infer<typeof AdoptedParent>;

/** A dummy link, which leads nowhere. Each network without a parent has its own. */
const DummyParent = recordOf({
  origin: z.literal("dummy"),
  link: z.string(),
  mtu: z.number(),
  ipv6Available: z.boolean(),
});
export type DummyParent = z.infer<typeof DummyParent>;

/**
 * The link of the host that a network is built on, as it was found. It is kept in the network's record. `mtu` is the MTU
 * of the link in bytes. Links that are built on it cannot have a larger one.
 */
export const ParentAnswer = z.discriminatedUnion("origin", [MadeParent, AdoptedParent, DummyParent]);
export type ParentAnswer = z.infer<typeof ParentAnswer>;

/** A network that is built on a link of the host. A network that is being deleted still counts. */
export interface ParentUser {
  /** The name of the network. */
  readonly network: string;
  readonly use: ParentUse;
  readonly parent: ParentAnswer;
}

/** The facts about the host that decide whether a network can be built on a link. */
export interface ParentFacts {
  /** Returns the host's link `name`, or undefined if there is none. */
  link(name: string): HostLink | undefined;
  /** Returns the links in the host's namespace that are built on the link `name`. */
  linksOn(name: string): readonly HostLink[];
  /** Returns the addresses of a link of the host, without IPv6 link-local ones. */
  addressesOn(link: string): readonly InterfaceAddress[];
  /** Returns the kernel module that would add a missing feature, or undefined if the kernel has the feature. */
  missingModule(
    feature: "802.1Q" | "dummy" | "macvlan" | "ipvlan" | "nftables bridge" | "vxlan" | "ESP",
  ): string | undefined;
  /** Returns false if the kernel runs without IPv6. */
  ipv6Available(): boolean;
  /** Returns true if links have the sysctl ra_defrtr_metric (Linux 5.12), the metric of advertised default routes. */
  ranksAdvertisedRoutes(): boolean;
  /** Returns the networks of all drivers that are built on links of the host. */
  users(): readonly ParentUser[];
}

/** Returns the answer for a link that exists. Absent values are left out, as they are in records. */
export function adoptedParent({ name: link, mtu, vlan }: HostLink): AdoptedParent {
  if (vlan === undefined) return { origin: "adopted", link, mtu };
  const { parent, id, protocol } = vlan;
  const own = parent === undefined ? { id, protocol } : { parent, id, protocol };
  return { origin: "adopted", link, mtu, vlan: own };
}
