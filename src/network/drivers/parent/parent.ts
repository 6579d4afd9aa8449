import { z } from "zod";
import type { InterfaceAddress } from "../../../core/index.ts";
import { recordOf } from "../../../core/store/index.ts";
import type { Feature, FeatureName, HostLink } from "../../../linux/facts/index.ts";
import type { IpvlanSpec, MacvlanSpec } from "../../../linux/kernel/index.ts";

/** The parent interface that a network requests through its `parent` option. */
export interface ParentRequest {
  /** The name of the driver, for error messages. */
  readonly driver: string;
  /** The interface name as the user gave it. */
  readonly parent: string;
  readonly use: ParentUse;
  /** The link spec for endpoints on this parent. Unset for a bridge port. */
  readonly spec?: MacvlanSpec | IpvlanSpec | undefined;
}

/**
 * How a network uses its parent interface. The kernel allows only one of these uses per link.
 * @experimental
 */
export type ParentUse = "macvlan" | "macvlan passthru" | "ipvlan" | "bridge port";

/** A VLAN subinterface that weft creates on demand and deletes once no network uses it. */
const VlanParent = recordOf({
  origin: z.literal("created"),
  link: z.string(),
  /** Inherited from the underlying link. */
  mtu: z.number(),
  vlan: recordOf({ parent: z.string(), id: z.number() }),
  ipv6Available: z.boolean(),
});
export type VlanParent = z.infer<typeof VlanParent>;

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

/** A dummy link with no connectivity. Each network without a parent gets its own. */
const DummyParent = recordOf({
  origin: z.literal("dummy"),
  link: z.string(),
  mtu: z.number(),
  ipv6Available: z.boolean(),
});
export type DummyParent = z.infer<typeof DummyParent>;

/** A network's parent interface, as stored in its record. `mtu` caps the MTU of child links. */
export const ParentState = z.discriminatedUnion("origin", [VlanParent, AdoptedParent, DummyParent]);
/** @experimental */
export type ParentState = z.infer<typeof ParentState>;

/** A network that uses a parent interface. Networks that are being deleted still count. @experimental */
export interface ParentUser {
  /** The network name. */
  readonly network: string;
  readonly use: ParentUse;
  readonly parent: ParentState;
}

/** Read-only queries about the host, used to check whether a link can be a parent interface. */
export interface ParentFacts {
  link(name: string): HostLink | undefined;
  /** Returns the child links of `name` that are in the host namespace. */
  linksOn(name: string): readonly HostLink[];
  /** Returns a host link's addresses, excluding IPv6 link-local ones. */
  addressesOn(link: string): readonly InterfaceAddress[];
  /** Returns how to get a kernel feature, or undefined if it is already available. */
  missingFeature(name: FeatureName): Pick<Feature, "advice"> | undefined;
  ipv6Available(): boolean;
  /** Whether the kernel has ra_defrtr_metric (Linux 5.12), the metric for advertised default routes. */
  hasRaMetric(): boolean;
  /** Returns all networks that use a parent interface, across all drivers. */
  users(): readonly ParentUser[];
}

/** Builds the parent record for an existing link. Omits undefined fields, as stored records do. */
export function adoptedParent({ name: link, mtu, vlan }: HostLink): AdoptedParent {
  if (vlan === undefined) return { origin: "adopted", link, mtu };
  const { parent, id, protocol } = vlan;
  const own = parent === undefined ? { id, protocol } : { parent, id, protocol };
  return { origin: "adopted", link, mtu, vlan: own };
}
