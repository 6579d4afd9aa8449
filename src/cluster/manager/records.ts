import { z } from "zod";
import {
  contains,
  type IpAddress,
  interfaceAddress,
  isId,
  lengthOf,
  shortId,
  WeftError,
} from "../../core/index.ts";
import type { DriverPool } from "../../drivers/index.ts";
import { globalAddressSpace } from "../../ipam/index.ts";
import {
  AddressText,
  arrayOf,
  FamilyNumber,
  IdText,
  mapOf,
  PrefixText,
  recordOf,
  type StoreReader,
} from "../../store/index.ts";
import { ClusterTable } from "../cluster-table.ts";
import { Role } from "../identity/certificates.ts";

/** Whether a node takes tasks. It does not matter to containers that people start on the node. */
const Availability = z.enum(["active", "pause", "drain"]);
export type Availability = z.infer<typeof Availability>;

/** A manager's part in the decisions about the records. `member` is etcd's id of the manager, in decimal. */
const Membership = z.discriminatedUnion("state", [
  /** The first manager decides alone, until a second manager comes and the records move to etcd. */
  recordOf({ state: z.literal("sole") }),
  /** A member of etcd without a vote. `hasCopied` is set when its etcd has all but the last commits. */
  recordOf({ state: z.literal("learner"), member: z.string(), hasCopied: z.literal(true).optional() }),
  recordOf({ state: z.literal("voter"), member: z.string() }),
]);

/** How WireGuard reaches a node. */
const NodeWireguard = recordOf({
  /** The public key in base64. It never changes. */
  key: z.string(),
  /** The UDP port. */
  port: z.number(),
  /** The host's own address outside the tunnel. Behind different NATs, several nodes can have the same one. */
  address: AddressText,
  /** All addresses at which others may reach the host, the best one first. */
  addresses: arrayOf(AddressText),
});

/** A node of the cluster. */
export const NodeRecord = recordOf({
  id: IdText,
  /** Unique in the cluster, from 1 to 65,535. The MAC address of the node's overlay bridges contains it. */
  number: z.number(),
  /** The host's name when it joined. Only a user can change it, because constraints and commands rely on it. */
  hostname: z.string(),
  /** Set if another node had the name when this node got it. The constraint `node.hostname==NAME` does not mean this node then. */
  isNamesake: z.literal(true).optional(),
  /** Whether the node can be one of several managers. */
  hasEtcd: z.boolean().optional(),
  /** What the node offers to tasks, by its own word. `memory` is in bytes. */
  machine: recordOf({ architecture: z.string(), memory: z.number(), cpus: z.number() }).optional(),
  /** The version of weft on the node. */
  version: z.string(),
  /** The role that users have given the node. */
  role: Role,
  /** The leader makes it follow the role. So a new manager has none at first, and a demoted one keeps it for a moment. */
  membership: Membership.optional(),
  availability: Availability,
  labels: mapOf(z.string()),
  /** Where the other nodes reach the node. With WireGuard, this address and the VTEP are inside the tunnel. */
  address: AddressText,
  /** The node's VTEP: other nodes send the packets of overlay networks to this address. */
  vtep: AddressText,
  /** Set on all nodes of a cluster with WireGuard. */
  wireguard: NodeWireguard.optional(),
  /** Set if a user trusts the node to pass on the packets of others. */
  isRelay: z.literal(true).optional(),
  /** Set on each relay: the block of the probes that it carries. It stays, because a stopped daemon could not follow a change. */
  relayBlock: z.number().optional(),
  /** The subnets that the node reaches without a router. A subnet that a user chooses must not overlap them. */
  subnets: arrayOf(PrefixText),
  /** What the subnets that the managers choose have to avoid; see UsedPrefixes. Default: `subnets`. */
  used: recordOf({ taken: arrayOf(PrefixText), routed: arrayOf(PrefixText) }).optional(),
  /** The size in bytes of the largest IP packet that travels whole between the node and every other one. */
  mtu: z.number().optional(),
  /** Time at which the node joined, in ms since 1970. */
  joined: z.number(),
});
export type NodeRecord = z.infer<typeof NodeRecord>;

/** The nodes by their ids. */
export const nodeTable = new ClusterTable({
  name: "nodes",
  schema: NodeRecord,
  audience: "all nodes",
  endsWithNode: true,
});

/**
 * The ids of the managers that were demoted or removed. Their certificates may still be valid, so the other nodes have to refuse them.
 * A removed worker needs no such record: no node connects to a worker.
 */
export const removedManagerTable = new ClusterTable({
  name: "removed-managers",
  schema: z.literal(true),
  audience: "all nodes",
});

/** Returns the address that a node has on its own link. */
export function hostAddressOf({ address, wireguard }: NodeRecord): IpAddress {
  return wireguard?.address ?? address;
}

/** Returns the address at which a machine without WireGuard reaches a node. */
export function advertisedAddressOf({ address, wireguard }: NodeRecord): IpAddress {
  return wireguard?.addresses[0] ?? address;
}

/** Returns etcd's id of a node. Undefined if the node is no member of etcd. */
export function etcdMemberOf({ membership }: Pick<NodeRecord, "membership">): string | undefined {
  return membership?.state === "sole" ? undefined : membership?.member;
}

/** Returns the managers of which a majority has to agree to each change. */
export function votersAmong(nodes: readonly NodeRecord[]): readonly NodeRecord[] {
  const managers = nodes.filter(({ role }) => role === "manager");
  return managers.filter(({ membership }) => membership?.state === "sole" || membership?.state === "voter");
}

/** Returns the share of connections that each task on a node gets, from its label `weft.weight`. Default: 1. */
export function weightOf({ labels }: Pick<NodeRecord, "labels">): number {
  return Number(labels["weft.weight"] ?? 1);
}

/** Returns the MTU between the nodes, in bytes: the smallest that one of them has told. */
export function mtuBetween(nodes: readonly Pick<NodeRecord, "mtu">[]): number {
  return Math.min(65_535, ...nodes.flatMap(({ mtu }) => mtu ?? []));
}

/** A subnet of a cluster's network. */
const ClusterSubnet = recordOf({
  family: FamilyNumber,
  subnet: PrefixText,
  /** The part of the subnet that addresses are chosen from. */
  range: PrefixText,
  /** Addresses that other machines use, by name. No endpoint gets them. */
  reserved: mapOf(AddressText),
  /** An overlay network has none: each host is the gateway of its own containers. */
  gateway: AddressText.optional(),
  /** The IPAM plugin's name for the space that the subnet belongs to. */
  addressSpace: z.string().optional(),
});
export type ClusterSubnet = z.infer<typeof ClusterSubnet>;

/** A network of the whole cluster. */
export const ClusterNetwork = recordOf({
  id: IdText,
  name: z.string(),
  driver: z.string().default("overlay"),
  /** The VXLAN network identifier of an overlay network, 24 bits. */
  vni: z.number().optional(),
  /** The configuration network that each node has with its own options, such as the parent. */
  configFrom: z.string().optional(),
  /** The plugin that gives the subnets and addresses. Default: the managers choose them. */
  ipam: recordOf({ driver: z.string(), options: mapOf(z.string()) }).optional(),
  internal: z.boolean(),
  subnets: arrayOf(ClusterSubnet),
  options: mapOf(z.string()),
  labels: mapOf(z.string()),
  /** Time of creation, in ms since 1970. */
  created: z.number(),
  /** How often the managers have called back the nodes' spare addresses. Each time, the nodes give theirs back. */
  recalls: z.number(),
});
export type ClusterNetwork = z.infer<typeof ClusterNetwork>;

/** weft's own drivers of the cluster's networks. All others are plugins or modules, which may take long to answer. */
export const ownDrivers: readonly string[] = ["overlay", "macvlan", "ipvlan"];

/** The cluster's networks by their ids. */
export const networkTable = new ClusterTable({
  name: "overlays",
  schema: ClusterNetwork,
  audience: "all nodes",
});

/** Networks that were removed by force, or while nodes exposed them. Their subnets and VNIs stay taken until the nodes that may use them have let go. */
export const retiredTable = new ClusterTable({
  name: "retired-overlays",
  schema: ClusterNetwork,
  audience: "all nodes",
});

/** Returns a network of the cluster. Throws NETWORK_NOT_FOUND. */
export function networkIn(reader: StoreReader, id: string): ClusterNetwork {
  const network = isId(id) ? networkTable.get(reader, id) : undefined;
  if (network === undefined) throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
  return network;
}

/** Returns a network's subnets as drivers see them. */
export function poolsOf({ subnets }: Pick<ClusterNetwork, "subnets">) {
  return subnets.map(({ family, subnet, gateway, reserved, addressSpace = globalAddressSpace }) => {
    // A router's link-local address is outside the subnet.
    const withLength = (address: IpAddress) =>
      interfaceAddress(address, contains(subnet, address) ? lengthOf(subnet) : 64);
    const auxAddresses = Object.fromEntries(
      Object.entries(reserved).map(([name, address]) => [name, withLength(address)]),
    );
    return {
      family,
      addressSpace,
      pool: subnet,
      gateway: gateway && withLength(gateway),
      auxAddresses,
    } satisfies DriverPool;
  });
}

/** A node that has taken another's name gets its id behind it, so that nobody mistakes its answers and its tasks for the other's. */
export function uniqueNameOf({ id, hostname, isNamesake }: NodeRecord): string {
  return isNamesake ? `${hostname}.${shortId(id)}` : hostname;
}
