import { WeftError } from "../../../core/index.ts";
import { requireFeatures } from "../../../linux/facts/index.ts";
import { hostNetns, type KernelObject } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { DriverNetwork } from "../contract.ts";
import {
  checkNoAddresses,
  checkParentMtu,
  findParent,
  type ParentState,
  planParent,
} from "../parent/index.ts";
import type { BridgeFacts, BridgeState } from "./facts.ts";
import { lanAdvice, type RequestedNetwork } from "./lan-advice.ts";
import { type BridgeOptions, bridgeOption } from "./options.ts";

/**
 * Returns the bridge's ports that weft didn't create. Returns none if the kernel has no nftables bridge
 * support: rules then can't match on the ingress port, so all frames are treated as coming from sandboxes.
 */
export function foreignPorts(
  bridge: string,
  { underlayPorts, parents }: Pick<BridgeFacts, "underlayPorts" | "parents">,
): readonly string[] {
  const ports = underlayPorts(bridge);
  return ports.length === 0 || parents.missingFeature("nftables bridge") === undefined ? ports : [];
}

/** The network settings that a parent interface must be compatible with. */
type ParentOptions = Pick<BridgeOptions, "parent" | "mtu"> & Pick<DriverNetwork, "ipv6"> & RequestedNetwork;

/**
 * Returns the link to attach to the network's bridge, or undefined if the network has no parent. Throws
 * PARENT_HAS_ADDRESSES or any {@link findParent} error.
 */
export function findBridgeParent(
  { parent, mtu, ipv6, name, pools }: ParentOptions,
  bridge: string,
  facts: BridgeFacts,
): ParentState | undefined {
  if (parent === undefined) return undefined;
  checkNotBridged(parent, bridge, facts);
  requireFeatures(facts.parents, "a bridge network with a parent", "nftables bridge");
  const state = findParent({ driver: "bridge", parent, use: "bridge port" }, facts.parents);
  const lanHint = lanAdvice({ name, pools }, parent, facts);
  checkNoAddresses(
    parent,
    `use the network's gateway as the host's address${lanHint === undefined ? "" : `. ${lanHint}`}`,
    facts.parents,
  );
  checkParentMtu({ ipv6 }, { mtu }, state);
  return state;
}

/**
 * Plans the ports that connect a bridge to the underlay. Includes ports that weft didn't create, because the
 * host watcher only reports changes to links in the desired state.
 */
export function planUnderlayPorts({ bridge, parent, underlayPorts = [] }: BridgeState): readonly Wanted[] {
  const others = underlayPorts.filter((link) => link !== parent?.link);
  const links = others.map((name): Wanted => {
    return { object: { kind: "link", netns: hostNetns, name, spec: { type: "adopted" } } };
  });
  return [...links, ...(parent === undefined ? [] : planParentPort(parent, bridge))];
}

/**
 * Plans the parent link, attached to the bridge and up. If weft didn't create the link, its previous master
 * and state are restored once no network uses it.
 */
function planParentPort(parent: ParentState, bridge: string): readonly Wanted[] {
  const { link } = parent;
  const port: KernelObject = {
    kind: "port",
    netns: hostNetns,
    link,
    master: bridge,
    // Not isolated, so that sandboxes can reach the LAN even when they can't reach each other.
    hairpin: false,
    isolated: false,
  };
  const up: KernelObject = { kind: "up", netns: hostNetns, link };
  return [...planParent(parent), { object: port }, ...(parent.origin === "adopted" ? [{ object: up }] : [])];
}

/** Throws INVALID_OPTION if the parent is a bridge, or PARENT_IN_USE if it is already a bridge port. */
function checkNotBridged(parent: string, bridge: string, { parents }: Pick<BridgeFacts, "parents">): void {
  const link = parents.link(parent);
  if (link?.kind === "bridge" && !link.ours) {
    throw new WeftError(
      "INVALID_OPTION",
      `invalid ${bridgeOption.parent} ${parent}: it is a bridge. To use it as the network's bridge, set ${bridgeOption.name} instead`,
    );
  }
  const master = link?.master === undefined ? undefined : parents.link(link.master);
  if (master?.kind !== "bridge" || master.ours) return;
  const advice =
    master.name === bridge
      ? `Omit the ${bridgeOption.parent} option`
      : `Set ${bridgeOption.name} to use that bridge, or detach the interface first (ip link set ${parent} nomaster)`;
  throw new WeftError(
    "PARENT_IN_USE",
    `parent interface ${parent} is already attached to bridge ${master.name}. ${advice}`,
  );
}
