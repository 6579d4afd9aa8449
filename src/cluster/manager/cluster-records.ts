import { z } from "zod";
import { type Id, type Random, WeftError } from "../../core/index.ts";
import { arrayOf, IdText, PrefixText, recordOf, type StoreReader } from "../../store/index.ts";
import { ClusterTable } from "../cluster-table.ts";
import { CertificateAuthority } from "../identity/certificates.ts";
import { keyringOf } from "./keyring.ts";
import { LivenessTimes } from "./node-status.ts";

/** What only the managers know about the cluster. */
const ClusterRecord = recordOf({
  id: IdText,
  /** Time of creation, in ms since 1970. */
  created: z.number(),
  /** Signs the nodes' certificates. */
  cas: keyringOf(CertificateAuthority),
  tokens: recordOf({ manager: z.string(), worker: z.string() }),
  /** The blocks for the subnets of new overlay networks. Empty for the default. */
  pools: arrayOf(recordOf({ base: z.string(), size: z.number() })),
  /** How long the nodes' certificates are valid, in ms. */
  certificateExpiry: z.number(),
  /** Whether a removed node, or the thief of a former certificate, may know the cluster's keys. */
  areKeysKnown: z.boolean(),
  /** Whether that was the reason for the last replacement of the keys. */
  replacesKnownKeys: z.boolean().optional(),
});
export type ClusterRecord = z.infer<typeof ClusterRecord>;

/** What all nodes need to know about the cluster. */
const FabricRecord = recordOf({
  /** The UDP port of VXLAN. */
  dataPort: z.number(),
  /** The TCP and UDP port of the gossip between nodes. */
  gossipPort: z.number(),
  /** Set if the nodes talk by WireGuard. Their addresses are in this subnet then. */
  wireguardSubnet: PrefixText.optional(),
  /** Secrets of 32 bytes in base64, from which the nodes derive the keys of everything that they send to each other. */
  keyring: keyringOf(z.string()),
  /** The certificates of the CAs (PEM). The first one signs. */
  cas: keyringOf(z.string()),
  times: LivenessTimes,
  /** When the records were last restored from a backup, in ms since 1970. */
  restored: z.number().optional(),
});
export type FabricRecord = z.infer<typeof FabricRecord>;

/** The key of the only record in {@link clusterTable} and in {@link fabricTable}. */
export const settingsKey = "settings";
/** Has the {@link ClusterRecord}. */
export const clusterTable = new ClusterTable({
  name: "cluster",
  schema: ClusterRecord,
  audience: "managers",
});
/** Has the {@link FabricRecord}. */
export const fabricTable = new ClusterTable({ name: "fabric", schema: FabricRecord, audience: "all nodes" });

/** Has the manager that leads. etcd's election decides; the record only tells the other managers. */
export const leaderTable = new ClusterTable({
  name: "leader",
  schema: recordOf({ node: IdText }),
  audience: "managers",
  isFleeting: true,
});

/** Returns the manager that has last said that it leads. */
export function leaderOf(reader: StoreReader): Id | undefined {
  return leaderTable.get(reader, settingsKey)?.node;
}

/** Returns what only the managers know about the cluster. Throws INTERNAL if the store has no cluster. */
export function clusterIn(reader: StoreReader): ClusterRecord {
  return clusterTable.get(reader, settingsKey) ?? noCluster();
}

/** Returns what all nodes know about the cluster, from a manager's store. Throws INTERNAL if the store has no cluster. */
export function fabricIn(reader: StoreReader): FabricRecord {
  return fabricTable.get(reader, settingsKey) ?? noCluster();
}

function noCluster(): never {
  throw new WeftError("INTERNAL", "the manager's store has no cluster");
}

const keyBytes = 32;

/** Returns a new key for {@link FabricRecord.keyring}. */
export function newSecret(random: Random): string {
  return Buffer.from(random.bytes(keyBytes)).toString("base64");
}
