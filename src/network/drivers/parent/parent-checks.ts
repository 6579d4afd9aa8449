import { minMtu, WeftError } from "../../../core/index.ts";
import type { HostLink } from "../../../linux/facts/index.ts";
import type { DriverNetwork } from "../contract.ts";
import { belowIpv6Mtu } from "../ipv6-sysctls.ts";
import type { ParentFacts, ParentRequest, ParentState, ParentUse, ParentUser } from "./parent.ts";

/** Maps each kind of child link to the kernel driver that implements it. */
const familyOfKind: Readonly<Record<string, "macvlan" | "ipvlan">> = {
  macvlan: "macvlan",
  macvtap: "macvlan",
  ipvlan: "ipvlan",
  ipvtap: "ipvlan",
};

/**
 * Throws PARENT_IN_USE if another network or other software makes conflicting use of the link.
 *
 * A link has a single rx_handler (netdev_rx_handler_register in net/core/dev.c), so it can serve macvlans,
 * ipvlans or a bridge, but not a mix. A passthru macvlan takes all frames. All ipvlans on a link share one
 * mode and flag (drivers/net/ipvlan/ipvlan_main.c), so adding a different one would change the rest.
 */
export function checkParentFree(
  link: HostLink | string,
  { use, spec }: Pick<ParentRequest, "use" | "spec">,
  facts: ParentFacts,
): void {
  const name = typeof link === "string" ? link : link.name;
  const user = facts.users().find((one) => one.parent.link === name && !canShareParent(one.use, use));
  if (user !== undefined)
    throw new WeftError(
      "PARENT_IN_USE",
      `network ${user.network} is already using parent interface ${name}${conflictReason(user, use)}`,
    );
  if (typeof link !== "string") checkForeignUse(link, { use, spec }, facts);
}

function canShareParent(existing: ParentUse, requested: ParentUse): boolean {
  return existing === "macvlan" && requested === "macvlan";
}

function conflictReason({ use }: ParentUser, requested: ParentUse): string {
  if (use === requested) return `. An interface supports only one ${requested} network`;
  if (requested === "macvlan passthru") return ". Passthru mode requires exclusive use of the interface";
  if (use === "macvlan passthru") return " in passthru mode, which requires exclusive use";
  return ` (${use}). The interface cannot also be used for ${requested}`;
}

/** Throws PARENT_IN_USE on a conflict with a non-weft link. Only checks the host namespace. */
export function checkForeignUse(
  link: HostLink,
  { use, spec }: Pick<ParentRequest, "use" | "spec">,
  facts: Pick<ParentFacts, "link" | "linksOn">,
): void {
  const master = link.master === undefined ? undefined : facts.link(link.master);
  // A VRF member can be a macvlan or ipvlan parent, but adding it to a bridge would remove it from the VRF.
  if (link.master !== undefined && (master?.kind !== "vrf" || use === "bridge port")) {
    const reason =
      master?.kind === "vrf"
        ? `is a member of VRF ${link.master} and cannot also join a bridge. Remove it from the VRF first`
        : `is attached to ${link.master}, which receives all its traffic. Use ${link.master} as the parent, or detach the interface first`;
    throw new WeftError("PARENT_IN_USE", `parent interface ${link.name} ${reason}`);
  }
  for (const other of facts.linksOn(link.name)) {
    const conflict = conflictWith(other, use, spec);
    if (conflict !== undefined)
      throw new WeftError(
        "PARENT_IN_USE",
        `parent interface ${link.name} is in use by ${other.name} ${conflict}`,
      );
  }
}

/** Explains why an existing child link conflicts with `use`, or returns undefined if it doesn't. */
function conflictWith(
  { kind, onParent }: HostLink,
  use: ParentUse,
  spec: ParentRequest["spec"],
): string | undefined {
  const family = familyOfKind[kind];
  if (family === undefined) return undefined;
  if (family !== use) return `(${kind}) and cannot also be used for ${use}`;
  if (family === "macvlan" && onParent?.mode === "passthru")
    return "in passthru mode, which requires exclusive use";
  if (spec?.type !== "ipvlan" || (onParent?.mode === spec.mode && onParent.flag === spec.flag))
    return undefined;
  const { mode = "unknown", flag = "unknown" } = onParent ?? {};
  return (
    `(${kind}, mode ${mode}, flag ${flag}). All ipvlan interfaces on a parent share these settings, ` +
    `so this network would change them to ${spec.mode} and ${spec.flag}`
  );
}

/**
 * Throws PARENT_HAS_ADDRESSES if the host has addresses on a link that a network would take over, since they
 * would become unreachable. `alternative` completes the message "remove them first and …".
 */
export function checkNoAddresses(
  parent: string,
  alternative: string,
  facts: Pick<ParentFacts, "addressesOn">,
): void {
  const addresses = facts.addressesOn(parent);
  if (addresses.length === 0) return;
  throw new WeftError(
    "PARENT_HAS_ADDRESSES",
    `parent interface ${parent} has host IP addresses that would become unreachable (${addresses.join(", ")}). ` +
      `Remove them first and ${alternative}`,
  );
}

/** Throws INVALID_OPTION if the parent interface's MTU is below `mtu` or too small for IPv6. */
export function checkParentMtu(
  network: Pick<DriverNetwork, "ipv6">,
  { mtu }: { readonly mtu: number | undefined },
  parent: Pick<ParentState, "link" | "mtu">,
): void {
  const { link, mtu: max } = parent;
  if (mtu !== undefined && mtu > max) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid MTU number: ${mtu} exceeds the MTU of parent interface ${link} (${max})`,
    );
  }
  checkIpv6Mtu(network, parent);
}

/**
 * Throws INVALID_OPTION if the network uses IPv6 and the parent's MTU is below the IPv6 minimum. This check
 * also runs on join, in case the parent's MTU has been lowered. A join doesn't recheck the configured MTU,
 * which is simply capped at the parent's.
 */
export function checkIpv6Mtu(
  { ipv6 }: Pick<DriverNetwork, "ipv6">,
  { link, mtu }: Pick<ParentState, "link" | "mtu">,
): void {
  if (ipv6 && belowIpv6Mtu(mtu)) throw ipv6MtuError(`parent interface ${link}`, mtu);
}

/** Builds the INVALID_OPTION error for an MTU too small for IPv6. `link` is e.g. "bridge br0". */
export function ipv6MtuError(link: string, mtu: number): WeftError {
  return new WeftError(
    "INVALID_OPTION",
    `${link} has an MTU of ${mtu}, but IPv6 requires at least ${minMtu.ipv6}`,
  );
}
