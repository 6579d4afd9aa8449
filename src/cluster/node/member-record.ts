import { z } from "zod";
import { AddressText, arrayOf, IdText, recordOf } from "../../store/index.ts";
import { NodeCredentials } from "../identity/certificates.ts";
import { NodeFacts } from "../protocol.ts";

/** The address of a manager. */
const ManagerAddress = recordOf({ host: z.string(), port: z.number() });
export type ManagerAddress = z.infer<typeof ManagerAddress>;

/** A manager's member of the etcd cluster. */
const EtcdRecord = recordOf({
  /** etcd's id of the member. */
  member: z.string(),
  /** The address in the certificate. */
  address: AddressText,
  /** Both are PEM texts. */
  certificate: z.string(),
  key: z.string(),
});
export type EtcdRecord = z.infer<typeof EtcdRecord>;

/** Where a manager has the cluster's records, and where it answers the nodes. */
const Management = z.discriminatedUnion("store", [
  recordOf({ store: z.literal("own"), listen: ManagerAddress, isInSecondFolder: z.boolean().optional() }), // see ownStores()
  recordOf({ store: z.literal("etcd"), listen: ManagerAddress, etcd: EtcdRecord }),
]);

/** Where the other nodes reach a host, and where its tunnels end. */
const ChosenAddresses = NodeFacts.pick({ Address: true, DataAddress: true });
export type ChosenAddresses = z.infer<typeof ChosenAddresses>;

/** What a node has to know to take part in its cluster after a restart. */
export const MemberRecord = recordOf({
  cluster: IdText,
  node: IdText,
  credentials: NodeCredentials,
  /** Where a manager answers. */
  manager: ManagerAddress,
  /** The address or interface that the user chose with `--advertise-addr`. */
  advertise: z.string().optional(),
  /** The address or interface that the user chose with `--data-path-addr`. */
  dataPath: z.string().optional(),
  /**
   * The addresses that this host has chosen, the oldest first. Its record is no source for them, because a thief of its certificate can
   * change that.
   */
  chosen: arrayOf(ChosenAddresses).optional(),
  /** Set in a cluster with WireGuard: this host's private key in base64, and its UDP port. */
  wireguard: recordOf({ privateKey: z.string(), port: z.number() }).optional(),
  /** Set while the node asks for a new certificate. If the answer is lost, the node has to ask for the same key again. */
  renewal: recordOf({ key: z.string(), request: z.string() }).optional(),
  /** Set while this host has the cluster's records; see role-state.ts. */
  management: Management.optional(),
});
export type MemberRecord = z.infer<typeof MemberRecord>;

/** What a node gets when it joins. */
export type Admission = Pick<MemberRecord, "cluster" | "node" | "credentials">;

/** Returns this host's member of etcd. Undefined on a worker and on a sole manager. */
export function etcdOf({ management }: Pick<MemberRecord, "management">): EtcdRecord | undefined {
  return management?.store === "etcd" ? management.etcd : undefined;
}
