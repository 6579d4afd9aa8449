import { type Family, type Id, type IpAddress, isId, type Prefix, WeftError } from "../../core/index.ts";
import type { StoreKey, StoreReader } from "../../store/index.ts";
import type { Role } from "../identity/index.ts";

/** Whether a node takes tasks of services. It does not matter to containers that people start on the node. */
export type Availability = "active" | "pause" | "drain";

/** A node of the cluster. */
export interface NodeRecord {
  readonly id: Id;
  /** Unique in the cluster, from 1 to 65,535. The MAC address of the node's overlay bridges contains it. */
  readonly number: number;
  /** The host's name when it joined. Only a user can change it, because constraints and commands rely on it. */
  readonly hostname: string;
  /** Set if another node had the name when this node got it. The constraint `node.hostname==NAME` does not mean this node then. */
  readonly isNamesake?: true | undefined;
  /** Whether the node can be one of several managers. */
  readonly hasEtcd?: boolean;
  /** The version of weft on the node. */
  readonly version: string;
  readonly role: Role;
  readonly availability: Availability;
  readonly labels: Readonly<Record<string, string>>;
  /** Where the other nodes reach the node. */
  readonly address: IpAddress;
  /** The node's VTEP: other nodes send the packets of overlay networks to this address. */
  readonly vtep: IpAddress;
  /** The subnets that the node reaches without a router. The subnets of overlay networks must not overlap them. */
  readonly subnets: readonly Prefix[];
  /**
   * The size in bytes of the largest IP packet that travels whole between the node and every other one. Absent until the node
   * has told it, after an upgrade.
   */
  readonly mtu?: number;
  /** Time at which the node joined, in ms since 1970. */
  readonly joined: number;
  /** Set while the node is a member of the managers' etcd cluster. */
  readonly seat?: Seat;
  /** Set on managers that came after the first manager. Such a manager has no records until its seat votes. */
  readonly isNewManager?: boolean;
}

/** A manager's place in etcd. */
export interface Seat {
  /** etcd's id of the member, in decimal. */
  readonly member: string;
  /** False until the member has copied all records. */
  readonly votes: boolean;
}

/** Returns the managers of which a majority has to agree to each change. Before etcd, the first manager decides alone. */
export function votersAmong(nodes: readonly NodeRecord[]): readonly NodeRecord[] {
  const managers = nodes.filter(({ role }) => role === "manager");
  return managers.filter(({ seat, isNewManager }) => seat?.votes ?? isNewManager !== true);
}

/** A subnet of an overlay network. */
export interface OverlaySubnet {
  readonly family: Family;
  readonly subnet: Prefix;
  /** The part of the subnet that addresses are chosen from. */
  readonly range: Prefix;
  /** Addresses that other machines use, by name. No endpoint gets them. */
  readonly reserved: Readonly<Record<string, IpAddress>>;
}

/** An overlay network, as the whole cluster knows it. */
export interface OverlayRecord {
  readonly id: Id;
  readonly name: string;
  /** The VXLAN network identifier, 24 bits. */
  readonly vni: number;
  readonly internal: boolean;
  readonly subnets: readonly OverlaySubnet[];
  readonly options: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  /** Time of creation, in ms since 1970. */
  readonly created: number;
  /** How often the managers have called back the nodes' spare addresses. Each time, the nodes give theirs back. */
  readonly recalls: number;
}

/** Folders of the manager's store. */
export const nodeFolder = "nodes/";
export const overlayFolder = "overlays/";
/** Networks that were removed by force. Their subnets and VNIs stay taken until the nodes that may use them have let go. */
export const retiredFolder = "retired-overlays/";
export const removedManagerFolder = "removed-managers/";

/** Returns the key of a node's record. */
export function nodeKey(id: Id): StoreKey {
  return nodeFolder + id;
}

/** Returns the key of the ports of the routing mesh that a node could not open. */
export function closedPortsKey(id: Id): StoreKey {
  return `closed-ports/${id}`;
}

/** Returns the share of a service's connections that each task on a node gets, from its label `weft.weight`. Default: 1. */
export function weightOf({ labels }: Pick<NodeRecord, "labels">): number {
  return Number(labels["weft.weight"] ?? 1);
}

/** Returns the key of an overlay network's record. */
export function overlayKey(id: Id): StoreKey {
  return overlayFolder + id;
}

/**
 * Returns the key of the record that a manager was demoted or removed. Its certificate may still be valid, so the
 * other nodes have to refuse it. A removed worker needs no such record: no node connects to a worker.
 */
export function removedManagerKey(id: Id): StoreKey {
  return removedManagerFolder + id;
}

/** Returns all nodes. */
export function nodesIn(reader: StoreReader): readonly NodeRecord[] {
  return Array.from(reader.range(nodeFolder), ({ value }) => value as NodeRecord); // only the manager writes this folder
}

/** Returns the MTU between the nodes, in bytes: the smallest that one of them has told. */
export function mtuBetween(nodes: readonly Pick<NodeRecord, "mtu">[]): number {
  return Math.min(65_535, ...nodes.flatMap(({ mtu }) => mtu ?? []));
}

/** Returns all overlay networks. */
export function overlaysIn(reader: StoreReader): readonly OverlayRecord[] {
  return Array.from(reader.range(overlayFolder), ({ value }) => value as OverlayRecord); // as above
}

/** Returns the networks in {@link retiredFolder}. */
export function retiredIn(reader: StoreReader): readonly OverlayRecord[] {
  return Array.from(reader.range(retiredFolder), ({ value }) => value as OverlayRecord); // as above
}

/** Returns an overlay network. Throws NETWORK_NOT_FOUND. */
export function overlayOf(reader: StoreReader, id: string): OverlayRecord {
  const overlay = (isId(id) ? reader.get(overlayKey(id)) : undefined) as OverlayRecord | undefined; // as above
  if (overlay === undefined) throw new WeftError("NETWORK_NOT_FOUND", `network ${id} not found`);
  return overlay;
}
