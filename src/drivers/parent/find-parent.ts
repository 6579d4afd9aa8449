import { type Id, shortId, WeftError } from "../../core/index.ts";
import type { HostLink } from "../../facts/index.ts";
import { checkInterfaceName } from "../options.ts";
import {
  adoptedParent,
  type DummyParent,
  type MadeParent,
  type ParentAnswer,
  type ParentFacts,
  type ParentRequest,
  type ParentUse,
} from "./parent.ts";
import { refuseParentInUse } from "./parent-checks.ts";
import { refuseUnusableReplacement } from "./refresh-parent.ts";

/** How error messages call the value of the option `parent`. */
const what = "parent interface";

/**
 * Finds the link that a network will be built on. An existing link is used as it is. If the link does not exist and has
 * a name like `eth0.10`, the answer is a VLAN sub-interface for weft to create. Throws INVALID_OPTION, PARENT_MISSING,
 * PARENT_DOWN, PARENT_IN_USE and FEATURE_MISSING.
 */
export function findParent(request: ParentRequest, facts: ParentFacts): ParentAnswer {
  const { driver, parent, use } = request;
  checkInterfaceName(parent, what);
  const link = facts.link(parent);
  if (link !== undefined) refuseLoopback(link, driver);
  // A VLAN sub-interface that weft created, or will create, for another network with the same parent.
  const shared = facts
    .users()
    .map((user) => user.parent)
    .find((one): one is MadeParent => one.link === parent && one.origin === "created");
  if (shared !== undefined) {
    refuseParentInUse(parent, request, facts);
    refuseUnusableReplacement(shared, request, facts);
    return shared;
  }
  const vlan = link === undefined || isOwnVlan(link) ? parseVlanName(parent) : undefined;
  if (vlan !== undefined) {
    refuseMissingForeignParent(parent, facts);
    return newVlan(request, vlan, facts);
  }
  if (link === undefined) {
    throw new WeftError(
      "PARENT_MISSING",
      `invalid subinterface vlan name ${parent}, example formatting is eth0.10: the host has no interface ${parent}`,
    );
  }
  refuseUnusable(link, use);
  refuseParentInUse(link, request, facts);
  return adoptedParent(link);
}

/**
 * Returns the link for a network without a parent. Its name is Docker's: see getDummyName in moby's macvlan_setup.go
 * and ipvlan_setup.go (daemon/libnetwork/drivers). Throws FEATURE_MISSING.
 */
export function dummyParent(
  prefix: "dm" | "di",
  network: Id,
  mtu: number | undefined,
  facts: ParentFacts,
): DummyParent {
  refuseMissing("dummy", "a network without a parent", facts);
  return {
    origin: "dummy",
    link: `${prefix}-${shortId(network)}`,
    mtu: mtu ?? defaultMtu,
    ipv6Available: facts.ipv6Available(),
  };
}

/** The MTU that Linux gives a dummy link, in bytes. */
const defaultMtu = 1500;

/** Throws FEATURE_MISSING if the kernel lacks the feature. `who` needs it. The message names the kernel module. */
export function refuseMissing(
  feature: Parameters<ParentFacts["missingModule"]>[0],
  who: string,
  facts: Pick<ParentFacts, "missingModule">,
): void {
  const module = facts.missingModule(feature);
  if (module === undefined) return;
  throw new WeftError(
    "FEATURE_MISSING",
    `this kernel lacks ${feature}, which ${who} needs: load the module ${module}, or use a kernel that has it`,
  );
}

/** Returns true for a sub-interface that a network left behind: its deletion is not finished, or weft crashed. */
function isOwnVlan({ ours, kind }: HostLink): boolean {
  return ours && kind === "vlan";
}

/**
 * Throws PARENT_MISSING if a network needs a link of this name that weft did not create. weft cannot create a link of
 * the same name for another network.
 */
function refuseMissingForeignParent(name: string, facts: ParentFacts): void {
  const waiting = facts.users().filter(({ parent }) => parent.link === name && parent.origin === "adopted");
  if (waiting.length === 0) return;
  const networks = waiting.map(({ network }) => network).join(", ");
  throw new WeftError(
    "PARENT_MISSING",
    `parent interface ${name}, which weft did not create, is gone, and network ${networks} still needs it: ` +
      "create the interface again, or remove that network, and weft creates the interface itself",
  );
}

/** Returns a VLAN sub-interface that weft will create for the first network on it. */
function newVlan({ driver, parent: name }: ParentRequest, vlan: VlanName, facts: ParentFacts): MadeParent {
  const below = facts.link(vlan.parent);
  if (below === undefined) {
    throw new WeftError(
      "PARENT_MISSING",
      `parent interface ${name} cannot be created: the host has no interface ${vlan.parent}`,
    );
  }
  refuseLoopback(below, driver);
  if (below.ours) throw ownLink(below);
  if (!below.up) {
    throw new WeftError(
      "PARENT_DOWN",
      `interface ${below.name} is down, so its VLAN sub-interface ${name} cannot be up: bring it up first (ip link set ${below.name} up)`,
    );
  }
  // Takes the link's own name: the user may have given an alternative name, which the facts do not use.
  const own = { parent: below.name, id: vlan.id };
  refuseSameVlan(name, own, facts);
  refuseMissing("802.1Q", `VLAN sub-interface ${name}`, facts);
  return { origin: "created", link: name, mtu: below.mtu, vlan: own, ipv6Available: facts.ipv6Available() };
}

/** Throws PARENT_IN_USE if the VLAN exists under another name, or will: a link can have each VLAN only once. */
function refuseSameVlan(name: string, { parent, id }: VlanName, facts: ParentFacts): void {
  const there = facts
    .linksOn(parent)
    .flatMap((link) => (link.vlan?.id === id && link.vlan.protocol === "802.1Q" ? [link.name] : []));
  const wanted = facts.users().flatMap(({ parent: { link, ...one } }) => {
    const isSame = one.origin === "created" && one.vlan.parent === parent && one.vlan.id === id;
    return isSame ? [link] : [];
  });
  const other = [...there, ...wanted].find((link) => link !== name);
  if (other === undefined) return;
  throw new WeftError(
    "PARENT_IN_USE",
    `VLAN ${id} of ${parent} already exists as interface ${other}: use ${other} as parent`,
  );
}

function refuseLoopback({ loopback }: HostLink, driver: string): void {
  if (loopback)
    throw new WeftError("INVALID_OPTION", `loopback interface is not a valid ${driver} parent link`);
}

/** Throws INVALID_OPTION if links of this use cannot be built on the link. */
function refuseUnusable(link: HostLink, use: ParentUse): void {
  if (link.ours) throw ownLink(link);
  if (link.mac === undefined && use !== "ipvlan")
    throw new WeftError(
      "INVALID_OPTION",
      `invalid ${what} ${link.name}: it is not an Ethernet link: its kind is ${link.kind}`,
    );
  // Linux would build the new link on the parent of such a link. Also, ipvlan links accept only one MAC address.
  if (!["macvlan", "macvtap", "ipvlan", "ipvtap"].includes(link.kind) || use === "bridge port") return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${link.name}: its kind is ${link.kind}: use the link that it is built on`,
  );
}

/** The VLAN sub-interface that a name like `eth0.10` stands for. */
interface VlanName {
  /** The name of the link below, `eth0`. */
  readonly parent: string;
  /** The VLAN id, 1 to 4094: 0 means no VLAN, and 4095 is reserved (IEEE 802.1Q). */
  readonly id: number;
}

/**
 * Reads the name of a VLAN sub-interface. Returns undefined if the name has another form. A number with leading zeros does
 * not count: it would be a second name for the same VLAN. Throws INVALID_OPTION if no VLAN has the number.
 */
export function parseVlanName(name: string): VlanName | undefined {
  const [, parent, digits] = /^(.+)\.(0|[1-9][0-9]*)$/.exec(name) ?? [];
  if (parent === undefined || digits === undefined) return undefined;
  const id = Number(digits);
  if (id < 1 || id > 4094)
    throw new WeftError("INVALID_OPTION", `vlan id must be between 1-4094, received: ${digits}`);
  return { parent, id };
}

function ownLink({ name, kind }: HostLink): WeftError {
  return new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${name}: weft created it (${kind}) and will remove it again: use another link of the host`,
  );
}
