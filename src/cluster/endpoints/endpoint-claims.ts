import {
  contains,
  type Id,
  type IpAddress,
  ipv4FromMac,
  isIpv4,
  isNodeMac,
  nodeMac,
} from "../../core/index.ts";
import type { RemoteRecord } from "../../network/cnm/index.ts";
import { maxEndpoints } from "../protocol.ts";
import type { ClusterNetwork, NodeRecord } from "../records/records.ts";

/** Maximum endpoint names per node and network. Each name uses memory on every other node. */
const maxNames = 16_384;

/** The authoritative records that a node's endpoints on a network are validated against. */
export interface Claimant {
  readonly node: NodeRecord;
  readonly network: ClusterNetwork;
  /** Returns the recorded holder of an address, if any. */
  readonly holderOf: (address: IpAddress) => Id | undefined;
}

/** Returns a node's valid endpoints and calls `reject` for invalid ones. Features check further. */
export function validEndpoints(
  endpoints: readonly RemoteRecord[],
  claimant: Claimant,
  reject: (endpoint: RemoteRecord, why: string) => void,
): readonly RemoteRecord[] {
  const kept: RemoteRecord[] = [];
  const used = new Set<string>();
  let names = 0;
  for (const endpoint of endpoints) {
    const keys = [...endpoint.addresses, endpoint.macAddress ?? endpoint.id];
    const why = overLimit(kept.length + 1, names + endpoint.names.length) ?? checkClaim(endpoint, claimant);
    if (why !== undefined) reject(endpoint, why);
    // Skip duplicates silently: a new endpoint's update can arrive before the old one's deletion.
    if (why !== undefined || keys.some((key) => used.has(key))) continue;
    for (const key of keys) used.add(key);
    names += endpoint.names.length;
    kept.push(endpoint);
  }

  return kept;
}

function overLimit(endpoints: number, names: number): string | undefined {
  if (endpoints > maxEndpoints) return `its node has more than ${maxEndpoints} endpoints`;
  return names > maxNames ? `its node has more than ${maxNames} names` : undefined;
}

function checkClaim(
  { vtep, addresses, macAddress, entry, names, backend, labels }: RemoteRecord,
  { node, network, holderOf }: Claimant,
): string | undefined {
  const isForeign = (address: IpAddress) => (holderOf(address) ?? node.id) !== node.id;
  if (vtep !== node.vtep) return "its tunnel address is not that of its node";
  if (network.driver === "overlay" && macAddress === undefined) return "it has no MAC address";
  if (entry !== undefined) {
    const isBare = addresses.length + names.length === 0 && (macAddress ?? backend ?? labels) === undefined;
    return isBare ? undefined : "it is both an endpoint and an entry of a driver's table";
  }
  if (addresses.length === 0 || new Set(addresses.map(isIpv4)).size < addresses.length)
    return "it has no address, or two of one family";
  if (!addresses.every((address) => network.subnets.some(({ subnet }) => contains(subnet, address))))
    return "its address is outside the network";
  if (addresses.some(isForeign)) return "the managers have given its address to another";
  if (macAddress === undefined) return undefined;
  // MACs are derived from a node number or an IPv4 address; see nodeMac() and macFromIpv4().
  const isBridge = isNodeMac(macAddress);
  const origin = ipv4FromMac(macAddress);
  if ((isBridge && macAddress !== nodeMac(node.number)) || (origin !== undefined && isForeign(origin)))
    return "another node has its MAC address";
  return undefined;
}
