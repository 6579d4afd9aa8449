import { parseInterfaceAddress, parseMac } from "../../../../src/core/index.ts";
import type { HostLink } from "../../../../src/linux/facts/index.ts";
import type { ParentFacts, ParentUser } from "../../../../src/network/drivers/index.ts";

/** Returns a physical link that is up and not attached to a bridge. */
export function hostLink(name: string, more: Partial<HostLink> = {}): HostLink {
  const mac = parseMac("02:00:00:00:00:aa");
  return {
    name,
    kind: "device",
    mtu: 1500,
    mac,
    loopback: false,
    up: true,
    running: true,
    ours: false,
    ...more,
  };
}

/** Builds host facts from the given links and networks. `missing` lists absent kernel features. */
export function parentFacts({
  links = [],
  altnames = {},
  users = [],
  addresses = {},
  missing = [],
  ipv6 = true,
  ranks = true,
}: {
  readonly links?: readonly HostLink[];
  /** Maps interface altnames to primary names. */
  readonly altnames?: Readonly<Record<string, string>>;
  readonly users?: readonly ParentUser[];
  readonly addresses?: Readonly<Record<string, readonly string[]>>;
  readonly missing?: readonly string[];
  readonly ipv6?: boolean;
  readonly ranks?: boolean;
}): ParentFacts {
  return {
    link: (name) => links.find((link) => link.name === (altnames[name] ?? name)),
    linksOn: (name) => links.filter(({ vlan }) => vlan?.parent === name),
    addressesOn: (name) => (addresses[name] ?? []).map(parseInterfaceAddress),
    missingFeature: (feature) =>
      missing.includes(feature) ? { advice: `Load the mod-${feature} module` } : undefined,
    ipv6Available: () => ipv6,
    hasRaMetric: () => ranks,
    users: () => users,
  };
}
