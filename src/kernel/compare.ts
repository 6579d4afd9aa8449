import { deepEqual } from "../core/index.ts";
import { normalValueOf } from "./identities.ts";
import { boundTableName, exposedTableName, policyTableName, serviceTableName } from "./marks.ts";
import type { TableDefinition } from "./netlink/nftables/index.ts";
import type { KernelObject, LinkObject, LinkSpec } from "./objects.ts";

/**
 * How to change an object that was found into the wanted one:
 *
 * - `none`: nothing differs.
 * - `in-place`: the object can be changed.
 * - `rebuild`: one step replaces the object. Objects inside it are lost.
 * - `recreate`: the object has to be deleted and created again.
 */
export type Difference = "none" | "in-place" | "rebuild" | "recreate";

/** Compares two objects with the same identity. A property that `wanted` leaves undefined may have any value. */
export function compare(wanted: KernelObject, found: KernelObject): Difference {
  if (wanted.kind === "link" && found.kind === "link") return compareLinks(wanted, found);
  if (wanted.kind === "nft-element" && found.kind === "nft-element") {
    if (deepEqual(wanted.element, found.element) || deepEqual(normalValueOf(wanted), normalValueOf(found)))
      return "none";
    // A service changes in many namespaces at once. Its elements must not be missing between all deletions and all creations.
    // A container would be open while it lacks its element of the policies.
    return [serviceTableName, boundTableName, exposedTableName, policyTableName].includes(wanted.table)
      ? "in-place"
      : "recreate";
  }
  if (wanted.kind === "nft-table" && found.kind === "nft-table") {
    return sameTable(wanted.definition, found.definition) ? "none" : "rebuild";
  }
  if (wanted.kind === "wireguard-device" && found.kind === "wireguard-device")
    return wanted.port === found.port && wanted.publicKey === found.publicKey ? "none" : "in-place";
  if (found.kind === "wireguard-peer" && found.search === undefined) return "none";
  if (wanted.kind === "netns" || wanted.kind === "ipsec-state" || deepEqual(wanted, found)) return "none";
  switch (wanted.kind) {
    case "file":
    case "sysctl":
    case "port":
    case "route":
    case "fdb":
    case "neighbour":
    case "ipsec-policy":
    case "wireguard-peer":
    case "wireguard-route":
    case "accept-rule":
      return "in-place";
    default:
      return "recreate";
  }
}

function compareLinks(wanted: LinkObject, found: LinkObject): Difference {
  if (wanted.handedOver === true) return "none";
  // An adopted or moved link only has to have the right name; its type does not matter. The former name of a moved link
  // is not always known: when it is read from the kernel, the link looks like an adopted one.
  if (wanted.spec.type === "moved" && found.spec.type === "moved")
    return wanted.spec.from === found.spec.from ? "none" : "recreate";
  if (wanted.spec.type === "adopted" || wanted.spec.type === "moved") return "none";
  if (wanted.spec.type !== found.spec.type) return "recreate";
  if (wanted.spec.type === "veth" && found.spec.type === "veth") {
    const { netns, name, mac } = wanted.spec.peer;
    const peer = found.spec.peer;
    if (netns !== peer.netns || name !== peer.name || (mac !== undefined && mac !== peer.mac))
      return "recreate";
  }
  const specs = compareSpecs(wanted.spec, found.spec);
  if (specs === "recreate") return specs;
  const same =
    specs === "none" &&
    sameIfWanted(wanted.mtu, found.mtu) &&
    sameIfWanted(wanted.mac, found.mac) &&
    sameIfWanted(wanted.alias, found.alias);
  return same ? "none" : "in-place";
}

/**
 * Compares the settings of two links of the same type. The mode of a link on a parent can be changed in place, except
 * from or to passthru, which allows no other macvlan on the parent.
 */
function compareSpecs(wanted: LinkSpec, found: LinkSpec): Difference {
  if (deepEqual(wanted, found)) return "none";
  if (wanted.type === "vlan" || wanted.type === "vxlan") return "recreate";
  if (wanted.type === "macvlan" && found.type === "macvlan") {
    const isPassthru = wanted.mode === "passthru" || found.mode === "passthru";
    return isPassthru || wanted.parent !== found.parent ? "recreate" : "in-place";
  }
  if (wanted.type === "ipvlan" && found.type === "ipvlan")
    return wanted.parent === found.parent ? "in-place" : "recreate";
  return "none";
}

function sameIfWanted<T>(wanted: T | undefined, found: T | undefined): boolean {
  return wanted === undefined || wanted === found;
}

/**
 * Compares two tables. A table may have `kept` chains, which users fill with rules of their own. For such a table,
 * these parts are not compared:
 *
 * - the rules in kept chains;
 * - sets and chains that weft did not define, because the users' rules may need them;
 * - the table's comment, because the kernel cannot change the comment of an existing table.
 */
function sameTable(wanted: TableDefinition, found: TableDefinition): boolean {
  if (deepEqual(wanted, found)) return true;
  const isShared = Object.values(wanted.chains).some(({ kept }) => kept);
  return isShared && deepEqual(ownPart(wanted, wanted), ownPart(found, wanted));
}

/**
 * Returns the part of a table that is compared. It includes unknown base chains, because packets pass through them
 * without a jump.
 */
function ownPart({ family, table, flags, sets, chains }: TableDefinition, wanted: TableDefinition) {
  const named = Object.entries(sets).filter(([set]) => wanted.sets[set] !== undefined);
  const judged = Object.entries(chains).filter(
    ([chain, { hook }]) => wanted.chains[chain] !== undefined || hook !== undefined,
  );
  const withoutKept = judged.map(([chain, definition]) => [
    chain,
    wanted.chains[chain]?.kept ? "kept" : definition,
  ]);
  return {
    family,
    table,
    flags,
    sets: Object.fromEntries(named),
    chains: Object.fromEntries(withoutKept),
  };
}
