import { type Id, type Random, WeftError } from "../../core/index.ts";
import type { AddressPoolConfig } from "../../ipam/index.ts";
import type { StoreKey, StoreReader } from "../../store/index.ts";
import type { CertificateAuthority, Role } from "../identity/index.ts";
import type { LivenessTimes } from "./node-status.ts";
import type { Ring } from "./rings.ts";

/** What only the managers know about the cluster. */
export interface ClusterRecord {
  readonly id: Id;
  /** Time of creation, in ms since 1970. */
  readonly created: number;
  /** Signs the nodes' certificates. */
  readonly cas: Ring<CertificateAuthority>;
  readonly tokens: Readonly<Record<Role, string>>;
  /** The blocks for the subnets of new overlay networks. Empty for the default. */
  readonly pools: readonly AddressPoolConfig[];
  /** How long the nodes' certificates are valid, in ms. */
  readonly certificateExpiry: number;
  /** Whether a removed node, or the thief of a former certificate, may know the cluster's keys. */
  readonly areKeysKnown: boolean;
  /** Whether that was the reason for the last replacement of the keys. */
  readonly replacesKnownKeys?: boolean;
}

/** What all nodes need to know about the cluster. */
export interface FabricRecord {
  /** The UDP port of VXLAN. */
  readonly dataPort: number;
  /** The TCP and UDP port of the gossip between nodes. */
  readonly gossipPort: number;
  /** Secrets of 32 bytes in base64, from which the nodes derive the keys of everything that they send to each other. */
  readonly keys: Ring<string>;
  /** The certificates of the CAs (PEM). The first one signs. */
  readonly cas: Ring<string>;
  readonly times: LivenessTimes;
  /** When the records were last restored from a backup, in ms since 1970. */
  readonly restored?: number;
}

/** The key of what only the managers know about the cluster. */
export const clusterKey: StoreKey = "cluster";
/** The key of the {@link FabricRecord}. */
export const fabricKey: StoreKey = "fabric";

/** Returns what only the managers know about the cluster. Throws INTERNAL if the store has no cluster. */
export function clusterIn(reader: StoreReader): ClusterRecord {
  const cluster = reader.get(clusterKey) as ClusterRecord | undefined; // Manager.create() writes it
  if (cluster === undefined) throw new WeftError("INTERNAL", "the manager's store has no cluster");
  return cluster;
}

/** Returns what all nodes know about the cluster, from a manager's store. */
export function fabricIn(reader: StoreReader): FabricRecord {
  return reader.get(fabricKey) as FabricRecord; // Manager.create() writes it
}

const keyBytes = 32;

/** Returns a new member of {@link FabricRecord.keys}. */
export function newSecret(random: Random): string {
  return Buffer.from(random.bytes(keyBytes)).toString("base64");
}
