import { constants } from "node:os";
import { addressPart, contains, deepEqual, familyOf, isLinkLocal, networkOf } from "../../../core/index.ts";
import {
  type Identity,
  identityOf,
  linkIdentity,
  netnsIdentityOf,
  parentsOf,
  peerIdentitiesOf,
  tableOfSet,
} from "../identities.ts";
import type { FoundObject, Operation } from "../kernel.ts";
import { KernelError } from "../kernel-error.ts";
import {
  type AcceptRuleObject,
  hostNetns,
  type KernelObject,
  type LinkSpec,
  type NetnsRef,
  type NftElementObject,
  type RouteObject,
  type UpObject,
} from "../objects.ts";
import { ipv6LinkOf, linksWithoutIpv6 } from "./link-ipv6.ts";

const { errno } = constants;

type ErrnoName = keyof typeof errno;

/** The simulated state that operations are validated against. */
export interface Inventory {
  get(identity: Identity): FoundObject | undefined;
  /** Whether the object exists, either directly or implicitly (as a veth peer). */
  provides(identity: Identity): boolean;
  all(): readonly FoundObject[];
  hasForeignChain(chain: Omit<AcceptRuleObject, "kind">): boolean;
}

/** Returns the error that Linux would return for the operation, or undefined if it would succeed. */
export function validateOperation(inventory: Inventory, operation: Operation): KernelError | undefined {
  const { op, object } = operation;
  if (op === "delete") return undefined;
  const name = op === "create" ? checkCreate(inventory, object) : checkChange(inventory, object);
  if (name === undefined) return undefined;
  return new KernelError({
    errno: errno[name],
    call: `${op} ${object.kind}`,
    object: identityOf(object),
  });
}

function checkChange(inventory: Inventory, object: KernelObject): ErrnoName | undefined {
  switch (object.kind) {
    case "link":
      return inventory.get(identityOf(object)) === undefined ? "ENODEV" : undefined;
    case "nft-table":
    case "nft-element":
    case "nft-slots":
      return inventory.get(identityOf(object)) === undefined ? "ENOENT" : undefined;
    case "ipsec-policy":
      return undefined;
    default:
      return checkCreate(inventory, object); // the new value replaces any old one
  }
}

function checkCreate(inventory: Inventory, object: KernelObject): ErrnoName | undefined {
  const missing = missingParent(inventory, object);
  if (missing !== undefined) return missing;
  if (isIpv6Off(inventory, object)) return noIpv6Errors[object.kind] ?? "EINVAL";
  switch (object.kind) {
    case "netns":
    case "ipsec-state":
    case "ipsec-policy":
    case "nft-table":
      return inventory.provides(identityOf(object)) ? "EEXIST" : undefined;
    case "link":
      return checkLink(inventory, object);
    case "up":
      return checkUp(inventory, object);
    case "port":
      return childrenOf(inventory, object.netns, object.link).some(usesRxHandler) ? "EBUSY" : undefined;
    case "route":
      return checkRoute(inventory, object);
    case "nft-element":
      return checkElement(inventory, object);
    case "accept-rule":
      return inventory.hasForeignChain(object) ? undefined : "ENOENT";
    default:
      return undefined;
  }
}

function missingParent(inventory: Inventory, object: KernelObject): ErrnoName | undefined {
  if (object.kind === "file" || object.kind === "netns") return undefined;
  if (object.netns !== hostNetns && !inventory.provides(netnsIdentityOf(object.netns))) return "ENOENT";
  const missing = parentsOf(object).find((one) => !inventory.provides(one));
  if (missing === undefined) return undefined;
  if (object.kind === "fdb" && missing.startsWith("port ")) return "EOPNOTSUPP";
  return missing.startsWith("link ") && object.kind !== "sysctl" ? "ENODEV" : "ENOENT";
}

/** The errors Linux returns for an IPv6 sysctl, address or route on a link without IPv6. */
const noIpv6Errors: Partial<Record<KernelObject["kind"], ErrnoName>> = {
  sysctl: "ENOENT",
  address: "EINVAL",
  route: "ENODEV",
};

/** Whether the object requires IPv6 on a link whose MTU is too small for IPv6. */
function isIpv6Off(inventory: Inventory, object: KernelObject): boolean {
  const link = ipv6LinkOf(object);
  return link !== undefined && inventory.all().some((one) => linksWithoutIpv6(one.object).includes(link));
}

function checkLink(
  inventory: Inventory,
  object: KernelObject & { readonly kind: "link" },
): ErrnoName | undefined {
  const { spec, name } = object;
  if (spec.type === "adopted") return inventory.provides(identityOf(object)) ? undefined : "ENODEV";
  if (spec.type === "moved" && !inventory.provides(linkIdentity(hostNetns, spec.from))) return "ENODEV";
  const names = spec.type === "veth" ? [name, spec.peer.name] : [name];
  if (names.some((one) => Buffer.byteLength(one) > 15)) return "ERANGE";
  const identities = [identityOf(object), ...peerIdentitiesOf(object)];
  if (identities.some((one) => inventory.provides(one))) return "EEXIST";
  return checkParent(inventory, spec);
}

/** Checks for conflicts on the parent link. Bridge, macvlan and ipvlan are mutually exclusive on one link. */
function checkParent(inventory: Inventory, spec: LinkSpec): ErrnoName | undefined {
  if (spec.type !== "vlan" && spec.type !== "macvlan" && spec.type !== "ipvlan") return undefined;
  const siblings = childrenOf(inventory, hostNetns, spec.parent);
  if (spec.type === "vlan") return siblings.some((one) => deepEqual(one, spec)) ? "EEXIST" : undefined;
  const isPort = inventory
    .all()
    .some(
      ({ object }) => object.kind === "port" && object.netns === hostNetns && object.link === spec.parent,
    );
  if (isPort || siblings.some((one) => usesRxHandler(one) && one.type !== spec.type)) return "EBUSY";
  if (spec.type !== "macvlan") return undefined;
  const others = siblings.filter((one) => one.type === "macvlan");
  const isExclusive = spec.mode === "passthru" || others.some(({ mode }) => mode === "passthru");
  return isExclusive && others.length > 0 ? "EINVAL" : undefined;
}

/** A VLAN link can only be brought up if its parent is up. */
function checkUp(inventory: Inventory, { netns, link }: UpObject): ErrnoName | undefined {
  const object = inventory.get(linkIdentity(netns, link))?.object;
  if (object?.kind !== "link" || object.spec.type !== "vlan") return undefined;
  const parent = { kind: "up", netns: hostNetns, link: object.spec.parent } as const;
  return inventory.get(identityOf(parent)) === undefined ? "ENETDOWN" : undefined;
}

function usesRxHandler({ type }: LinkSpec): boolean {
  return type === "macvlan" || type === "ipvlan";
}

/** Returns the sub-interfaces of a link in the host namespace. */
function childrenOf(inventory: Inventory, netns: NetnsRef, parent: string): LinkSpec[] {
  if (netns !== hostNetns) return [];
  return inventory
    .all()
    .flatMap(({ object }) =>
      object.kind === "link" && "parent" in object.spec && object.spec.parent === parent ? [object.spec] : [],
    );
}

/** The link must be up, and any gateway must be link-local or in one of the link's subnets. */
function checkRoute(inventory: Inventory, route: RouteObject): ErrnoName | undefined {
  const { netns, link, destination, gateway } = route;
  const up = inventory.get(identityOf({ kind: "up", netns, link })) !== undefined;
  const family = familyOf(destination);
  if (gateway === undefined) return up ? undefined : "ENETDOWN";
  const onLink = inventory
    .all()
    .some(
      ({ object }) =>
        object.kind === "address" &&
        object.netns === netns &&
        object.link === link &&
        familyOf(addressPart(object.address)) === family &&
        contains(networkOf(object.address), gateway),
    );
  if (up && (onLink || isLinkLocal(gateway))) return undefined;
  if (family === 4) return "ENETUNREACH";
  return up ? "EHOSTUNREACH" : "ENETDOWN";
}

function checkElement(inventory: Inventory, object: NftElementObject): ErrnoName | undefined {
  const table = inventory.get(tableOfSet(object))?.object;
  if (table?.kind !== "nft-table" || table.definition.sets[object.set] === undefined) return "ENOENT";
  const existing = inventory.get(identityOf(object))?.object;
  return existing !== undefined && !deepEqual(existing, object) ? "EEXIST" : undefined;
}
