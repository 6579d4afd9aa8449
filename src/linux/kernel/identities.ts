import { canonicalJson, type IpAddress, isWeftError } from "../../core/index.ts";
import { policyTableName } from "./marks.ts";
import { normalData, normalKey, type SetElement } from "./netlink/nftables/index.ts";
import type { TableSection } from "./objects.ts";
import {
  type FdbObject,
  floodMac,
  hostNetns,
  type IpsecPolicyObject,
  type IpsecStateObject,
  type KernelObject,
  type LinkSpec,
  type NetnsRef,
  type NftElementObject,
} from "./objects.ts";
import { sectionOf } from "./table-sections.ts";

declare const identityBrand: unique symbol;
/** A key that identifies an object regardless of its value, used to pair desired and actual objects. */
export type Identity = string & { readonly [identityBrand]: true };

function identity(...parts: readonly (string | number)[]): Identity {
  return parts.join(" ") as Identity; // the only cast to Identity
}

export function linkIdentity(netns: NetnsRef, name: string): Identity {
  return identity("link", netns, name);
}

export function netnsIdentityOf(netns: NetnsRef): Identity {
  return identity("netns", netns);
}

export function tableIdentity(
  netns: NetnsRef,
  family: string,
  table: string,
  section?: TableSection,
): Identity {
  return identity("nft-table", netns, family, section === undefined ? table : `${table} ${section}`);
}

/** Returns the identity of the table or section that declares an element's set. */
export function tableOfSet({
  netns,
  family,
  table,
  set,
}: Pick<NftElementObject, "netns" | "family" | "table" | "set">): Identity {
  return tableIdentity(netns, family, table, sectionOf(set));
}

/** Returns the identity of an FDB entry on a VXLAN link itself (`self`) or on its bridge (`master`). */
export function fdbIdentity(
  netns: NetnsRef,
  link: string,
  table: "self" | "master",
  { mac, destination }: Pick<FdbObject, "mac" | "destination">,
): Identity {
  return identity("fdb", netns, link, table, mac === floodMac ? `${mac}@${destination}` : mac);
}

export function neighborIdentity(netns: NetnsRef, link: string, address: IpAddress): Identity {
  return identity("neighbor", netns, link, address);
}

export function ipsecStateIdentity(
  netns: NetnsRef,
  { destination, spi }: Pick<IpsecStateObject, "destination" | "spi">,
): Identity {
  return identity("ipsec-state", netns, destination, `0x${spi.toString(16)}`);
}

export function ipsecPolicyIdentity(
  netns: NetnsRef,
  { source, destination, port, mark }: Omit<IpsecPolicyObject, "kind" | "netns" | "spi">,
): Identity {
  return identity("ipsec-policy", netns, source, destination, port, `0x${mark.toString(16)}`);
}

export function identityOf(object: KernelObject): Identity {
  switch (object.kind) {
    case "netns":
      return netnsIdentityOf(object.netns);
    case "file":
      return identity("file", object.path);
    case "link":
      return linkIdentity(object.netns, object.name);
    case "sysctl":
      return identity("sysctl", object.netns, object.key);
    case "port":
    case "up":
    case "bridge-netfilter":
    case "wireguard-device":
    case "fast-path":
      return identity(object.kind, object.netns, object.link);
    case "address":
      return identity("address", object.netns, object.link, object.address);
    case "route":
      return identity("route", object.netns, object.destination, object.metric);
    case "fdb":
      return fdbIdentity(
        object.netns,
        object.link,
        object.destination === undefined ? "master" : "self",
        object,
      );
    case "neighbor":
      return neighborIdentity(object.netns, object.link, object.address);
    case "ipsec-state":
      return ipsecStateIdentity(object.netns, object);
    case "ipsec-policy":
      return ipsecPolicyIdentity(object.netns, object);
    case "wireguard-peer":
      return identity("wireguard-peer", object.netns, object.link, object.publicKey);
    case "wireguard-route":
      return identity("wireguard-route", object.netns, object.link, object.prefix);
    case "nft-table":
      return tableIdentity(object.netns, object.definition.family, object.definition.table, object.section);
    case "nft-element":
      return identityOfElement(object);
    case "nft-slots": {
      const { family, table, set, key } = object.list;
      return identity("nft-slots", object.netns, family, table, set, JSON.stringify(key));
    }
    case "accept-rule":
      return identity("accept-rule", object.netns, object.family, object.table, object.chain);
  }
}

/** Caches nftables element identities, which are expensive to compute and used many times per plan. */
const elementIdentities = new WeakMap<NftElementObject, Identity>();

function identityOfElement(object: NftElementObject): Identity {
  const cached = elementIdentities.get(object);
  if (cached !== undefined) return cached;
  const { netns, family, table, set } = object;
  const found = identity("nft-element", netns, family, table, set, canonicalJson(normalKeyOf(object)));
  elementIdentities.set(object, found);
  return found;
}

/** Returns the objects that the kernel implicitly creates with `object`, namely a veth's peer. */
export function peerIdentitiesOf(object: KernelObject): readonly Identity[] {
  if (object.kind !== "link" || object.spec.type !== "veth") return [];
  return [linkIdentity(object.spec.peer.netns, object.spec.peer.name)];
}

/**
 * Returns the identities of the objects that enclose `object`, such as its namespace or link. They must be
 * created first, and `object` disappears with them. Excludes the host namespace and lo, which weft never
 * creates.
 */
export function parentsOf(object: KernelObject): readonly Identity[] {
  switch (object.kind) {
    case "netns":
    case "file":
      return [];
    case "link":
      return [
        ...inNetnses(object.spec.type === "veth" ? [object.netns, object.spec.peer.netns] : [object.netns]),
        ...lowerLinkOf(object.spec),
      ];
    case "port":
      return [linkIdentity(object.netns, object.link), linkIdentity(object.netns, object.master)];
    case "address":
    case "up":
    case "bridge-netfilter":
    case "route":
    case "fast-path":
    case "wireguard-device":
    case "wireguard-peer":
      return onLink(object.netns, object.link);
    case "wireguard-route":
      return [identity("wireguard-peer", object.netns, object.link, object.peer)];
    case "fdb":
      return object.destination === undefined
        ? [linkIdentity(object.netns, object.link), identity("port", object.netns, object.link)]
        : [linkIdentity(object.netns, object.link)];
    case "neighbor":
      return [linkIdentity(object.netns, object.link), identity("up", object.netns, object.link)];
    case "sysctl":
      return object.link === undefined ? inNetnses([object.netns]) : onLink(object.netns, object.link);
    case "ipsec-state":
    case "ipsec-policy":
    case "accept-rule":
      return inNetnses([object.netns]);
    case "nft-table":
      return object.section === undefined
        ? inNetnses([object.netns])
        : [tableIdentity(object.netns, object.definition.family, object.definition.table)];
    case "nft-element":
      return [tableOfSet(object)];
    case "nft-slots":
      return [tableIdentity(object.netns, object.list.family, object.list.table)];
  }
}

/** Returns the parent interface for link types that have one. Deleting the parent deletes the link. */
function lowerLinkOf(spec: LinkSpec): Identity[] {
  switch (spec.type) {
    case "vlan":
    case "macvlan":
    case "ipvlan":
      return [linkIdentity(hostNetns, spec.parent)];
    default:
      return [];
  }
}

/**
 * Returns the enclosing objects whose deletion synchronously removes `object`. This excludes a veth peer's
 * namespace, and the namespace of a sandbox link that has a parent interface. The kernel removes those links
 * asynchronously, and only once no process is using the namespace.
 */
export function removedWith(object: KernelObject): readonly Identity[] {
  if (object.kind === "link" && object.spec.type === "veth") return inNetnses([object.netns]);
  if (object.kind === "link" && object.spec.type === "moved") return []; // must be moved back to the host first
  if (object.kind === "link" && object.netns !== hostNetns && lowerLinkOf(object.spec).length > 0)
    return lowerLinkOf(object.spec);
  return parentsOf(object);
}

/**
 * Whether deleting `parent` also removes `object`. If `object` is omitted, the result applies to the parent's
 * contents in general.
 *
 * Deleting a link that weft didn't create is a no-op. Deleting a container runtime's namespace only unmounts
 * it, so weft must delete the tables and links it added there one by one. The sysctls and lo are left as they
 * are.
 */
export function removesContents(parent: KernelObject, object?: KernelObject): boolean {
  if (parent.kind === "link") return parent.spec.type !== "adopted";
  if (parent.kind !== "netns" || parent.from === undefined) return true;
  return object === undefined || object.kind === "up" || object.kind === "sysctl";
}

function inNetnses(namespaces: readonly NetnsRef[]): Identity[] {
  return namespaces.filter((netns) => netns !== hostNetns).map(netnsIdentityOf);
}

function onLink(netns: NetnsRef, link: string): Identity[] {
  return link === "lo" ? inNetnses([netns]) : [linkIdentity(netns, link)];
}

/**
 * Returns the element's key in the kernel's normalized form, which determines its identity. For example,
 * "10.0.0.1/32" becomes "10.0.0.1" in an interval set. A key that is invalid for its set is returned
 * unchanged and rejected later by the kernel.
 */
export function normalKeyOf({ type, element }: NftElementObject): SetElement["key"] {
  return tryNormalize(element.key, (key) => normalKey(type, key));
}

/** Returns the element's non-key fields in the kernel's normalized form. */
export function normalValueOf({ type, element }: NftElementObject): Omit<SetElement, "key"> {
  const { key: _key, data, ...rest } = element;
  if (data === undefined) return rest;
  return { ...rest, data: tryNormalize(data, (one) => normalData(type, one)) };
}

function tryNormalize<T>(value: T, normalize: (value: T) => T): T {
  try {
    return normalize(value);
  } catch (error) {
    if (error instanceof RangeError || isWeftError(error)) return value;
    throw error;
  }
}

/** The kinds of objects that make up an nftables ruleset. */
export const nftablesKinds: ReadonlySet<string> = new Set([
  "nft-table",
  "nft-element",
  "nft-slots",
  "accept-rule",
]);

/** Whether the object is part of the host's nftables ruleset. */
export function isHostRule(object: { readonly kind: string; readonly netns?: NetnsRef }): boolean {
  return nftablesKinds.has(object.kind) && object.netns === hostNetns;
}

/** Whether the object is part of the rules that enforce network policies. */
export function isPolicyRule(object: KernelObject): boolean {
  if (object.kind === "nft-table")
    return object.section === "policy" || object.definition.table === policyTableName;
  return (
    object.kind === "nft-element" && (sectionOf(object.set) === "policy" || object.table === policyTableName)
  );
}
