import { type Id, shortId, WeftError } from "../../../core/index.ts";
import { type HostLink, requireFeatures } from "../../../linux/facts/index.ts";
import { checkInterfaceName } from "../options.ts";
import {
  adoptedParent,
  type DummyParent,
  type ParentFacts,
  type ParentRequest,
  type ParentState,
  type ParentUse,
  type VlanParent,
} from "./parent.ts";
import { checkParentFree } from "./parent-checks.ts";
import { checkIfReplaced } from "./refresh-parent.ts";

/** How error messages refer to the `parent` option. */
const optionLabel = "parent interface";

/**
 * Resolves a network's parent interface. An existing link is used as is. A missing link with a name like
 * `eth0.10` becomes a VLAN subinterface for weft to create. Throws INVALID_OPTION, PARENT_MISSING,
 * PARENT_DOWN, PARENT_IN_USE or FEATURE_MISSING.
 */
export function findParent(request: ParentRequest, facts: ParentFacts): ParentState {
  const { driver, parent, use } = request;
  checkInterfaceName(parent, optionLabel);
  const link = facts.link(parent);
  if (link !== undefined) rejectLoopback(link, driver);
  // Reuse a VLAN subinterface that weft has created, or is about to create, for another network.
  const shared = facts
    .users()
    .map((user) => user.parent)
    .find((one): one is VlanParent => one.link === parent && one.origin === "created");
  if (shared !== undefined) {
    checkParentFree(parent, request, facts);
    checkIfReplaced(shared, request, facts);
    return shared;
  }
  const vlan = link === undefined || isOwnVlan(link) ? parseVlanName(parent) : undefined;
  if (vlan !== undefined) {
    checkNotAdopted(parent, facts);
    return newVlan(request, vlan, facts);
  }
  if (link === undefined) {
    throw new WeftError(
      "PARENT_MISSING",
      `invalid subinterface vlan name ${parent}, example formatting is eth0.10: the host has no interface ${parent}`,
    );
  }
  checkUsable(link, use);
  checkParentFree(link, request, facts);
  return adoptedParent(link);
}

/**
 * Returns a dummy parent for a network that has none, named as in Docker (getDummyName in macvlan_setup.go
 * and ipvlan_setup.go, under moby's daemon/libnetwork/drivers). Throws FEATURE_MISSING.
 */
export function dummyParent(
  prefix: "dm" | "di",
  network: Id,
  mtu: number | undefined,
  facts: ParentFacts,
): DummyParent {
  requireFeatures(facts, "a network without a parent", "dummy");
  return {
    origin: "dummy",
    link: `${prefix}-${shortId(network)}`,
    mtu: mtu ?? defaultMtu,
    ipv6Available: facts.ipv6Available(),
  };
}

/** The Linux default MTU for dummy links. */
const defaultMtu = 1500;

/** Whether this is a weft VLAN subinterface left over from a crash or an unfinished deletion. */
function isOwnVlan({ ours, kind }: HostLink): boolean {
  return ours && kind === "vlan";
}

/**
 * Throws PARENT_MISSING if another network used a user-created link with this name. weft must not create a
 * replacement for that link.
 */
function checkNotAdopted(name: string, facts: ParentFacts): void {
  const waiting = facts.users().filter(({ parent }) => parent.link === name && parent.origin === "adopted");
  if (waiting.length === 0) return;
  const networks = waiting.map(({ network }) => network).join(", ");
  throw new WeftError(
    "PARENT_MISSING",
    `externally managed parent interface ${name} no longer exists, but network ${networks} still depends on it. ` +
      "Recreate the interface, or remove that network so that weft can create the interface",
  );
}

/** Describes a new VLAN subinterface for weft to create. */
function newVlan({ driver, parent: name }: ParentRequest, vlan: VlanName, facts: ParentFacts): VlanParent {
  const lower = facts.link(vlan.parent);
  if (lower === undefined) {
    throw new WeftError(
      "PARENT_MISSING",
      `cannot create parent interface ${name}: the host has no interface ${vlan.parent}`,
    );
  }
  rejectLoopback(lower, driver);
  if (lower.ours) throw ownLinkError(lower);
  if (!lower.up) {
    throw new WeftError(
      "PARENT_DOWN",
      `cannot bring up VLAN sub-interface ${name}: interface ${lower.name} is down. Bring it up first (ip link set ${lower.name} up)`,
    );
  }
  // Use the link's primary name. The user may have given an altname, which later lookups won't match.
  const own = { parent: lower.name, id: vlan.id };
  rejectDuplicateVlan(name, own, facts);
  requireFeatures(facts, `VLAN sub-interface ${name}`, "802.1Q");
  return { origin: "created", link: name, mtu: lower.mtu, vlan: own, ipv6Available: facts.ipv6Available() };
}

/** Throws PARENT_IN_USE if the link already has, or will have, this VLAN ID under another name. */
function rejectDuplicateVlan(name: string, { parent, id }: VlanName, facts: ParentFacts): void {
  const existing = facts
    .linksOn(parent)
    .flatMap((link) => (link.vlan?.id === id && link.vlan.protocol === "802.1Q" ? [link.name] : []));
  const wanted = facts.users().flatMap(({ parent: { link, ...one } }) => {
    const isSame = one.origin === "created" && one.vlan.parent === parent && one.vlan.id === id;
    return isSame ? [link] : [];
  });
  const other = [...existing, ...wanted].find((link) => link !== name);
  if (other === undefined) return;
  throw new WeftError(
    "PARENT_IN_USE",
    `VLAN ${id} on ${parent} already exists as interface ${other}. Use ${other} as the parent`,
  );
}

function rejectLoopback({ loopback }: HostLink, driver: string): void {
  if (loopback)
    throw new WeftError("INVALID_OPTION", `loopback interface is not a valid ${driver} parent link`);
}

/** Throws INVALID_OPTION if `link` can't be a parent for `use`. */
function checkUsable(link: HostLink, use: ParentUse): void {
  if (link.ours) throw ownLinkError(link);
  if (link.mac === undefined && use !== "ipvlan")
    throw new WeftError(
      "INVALID_OPTION",
      `invalid ${optionLabel} ${link.name}: not an Ethernet interface (type ${link.kind})`,
    );
  // Linux would attach the new link to this link's own parent instead. An ipvlan link also accepts only one
  // MAC.
  if (!["macvlan", "macvtap", "ipvlan", "ipvtap"].includes(link.kind) || use === "bridge port") return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${optionLabel} ${link.name}: ${link.kind} interfaces cannot be parents. Use the underlying interface instead`,
  );
}

/** A parsed VLAN subinterface name, such as `eth0.10`. */
interface VlanName {
  /** The underlying link, such as `eth0`. */
  readonly parent: string;
  /** VLAN ID, 1 to 4094. 0 means no VLAN and 4095 is reserved (IEEE 802.1Q). */
  readonly id: number;
}

/**
 * Parses a VLAN subinterface name, or returns undefined if `name` isn't one. Leading zeros aren't accepted,
 * because they would give one VLAN several names. Throws INVALID_OPTION if the ID is out of range.
 */
export function parseVlanName(name: string): VlanName | undefined {
  const [, parent, digits] = /^(.+)\.(0|[1-9][0-9]*)$/.exec(name) ?? [];
  if (parent === undefined || digits === undefined) return undefined;
  const id = Number(digits);
  if (id < 1 || id > 4094)
    throw new WeftError("INVALID_OPTION", `vlan id must be between 1-4094, received: ${digits}`);
  return { parent, id };
}

function ownLinkError({ name, kind }: HostLink): WeftError {
  return new WeftError(
    "INVALID_OPTION",
    `invalid ${optionLabel} ${name}: this ${kind} interface is managed by weft and may be removed. Use a different host interface`,
  );
}
