import { z } from "zod";
import { leastMtu, unprintable } from "../core/index.ts";
import { IdText } from "../store/index.ts";

// The nodes of a cluster are upgraded one after the other, so neighbouring versions of weft have to understand each other.
// Fields that a version does not know are ignored. A new field needs a default for nodes that do not send it.
//
// The lengths are limited, because a hostile node could otherwise fill the memory of all others.

/**
 * After this time without a sign of life, in ms, the other end of a connection counts as gone. A manager sends an empty
 * line three times as often while there is no change of records.
 */
export const silenceMs = 15_000;

/**
 * A list of at most `most` items. Its length is checked first, and the first wrong item ends the check. z.array().max() would
 * describe every wrong item of a huge list.
 */
export function listOf<Item extends z.ZodType>(item: Item, most: number) {
  return z
    .array(z.unknown())
    .max(most)
    .transform((items, context) => {
      const checked: z.output<Item>[] = [];
      for (const input of items) {
        const result = item.safeParse(input);
        if (!result.success) {
          const { message, path = [] } = result.error.issues[0] ?? {};
          context.issues.push({ code: "custom", message, input, path: [checked.length, ...path] });
          return z.NEVER;
        }
        checked.push(result.data);
      }
      return checked;
    });
}

/** The text of an address or a subnet, which the manager has not read yet. */
const AddressInput = z.string().max(64);

/** The longest message about a node, a task or a port, in characters. */
export const longestMessage = 500;

const unprintables = new RegExp(unprintable, "gu");

/** A node's words, which a manager shows to users. They must not control a terminal or forge a line. */
export const Message = z
  .string()
  .max(longestMessage)
  .transform((text) => text.replace(unprintables, " "));

/** A certificate in PEM. It has about 900 characters. */
const Certificate = z.string().max(4000);

/** The most prefixes of each kind that a node says it uses. All nodes get them. */
export const mostUsedPrefixes = 256;

/** What a node tells the managers about itself. */
export const NodeFacts = z.object({
  /** It counts only when the node joins. */
  Hostname: z.string().max(64),
  /** The version of weft. */
  Version: z.string().max(64).default(""),
  /** Where the other nodes reach the node. */
  Address: AddressInput,
  /** The node's VTEP: other nodes send the packets of overlay networks to this address. */
  DataAddress: AddressInput,
  /** Set in a cluster with WireGuard. The managers then choose the two addresses above, inside the tunnel. */
  Wireguard: z
    .object({
      /** The public key: 32 bytes in base64, with only one spelling. */
      Key: z.string().regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/),
      Port: z.int().min(1).max(65_535),
      /** Where other machines may reach the host, the best address first. */
      Addresses: listOf(AddressInput, 4),
    })
    .optional(),
  /** The subnets that the node reaches without a router. */
  Subnets: listOf(AddressInput, 1024),
  /** What the subnets that the managers choose have to avoid; see UsedPrefixes. Default: `Subnets`. */
  Used: z
    .object({ taken: listOf(AddressInput, mostUsedPrefixes), routed: listOf(AddressInput, mostUsedPrefixes) })
    .optional(),
  /** The size in bytes of the largest IP packet that travels whole between this node and every other one. */
  Mtu: z.int().min(leastMtu.ipv6).max(65_535),
  /** Whether the node can be one of several managers. */
  HasEtcd: z.boolean().default(false),
  /** What the node offers to tasks. `memory` is in bytes, and `architecture` has the name that images use. */
  Machine: z
    .object({ architecture: z.string().regex(/^\w{1,16}$/), memory: z.int().min(0), cpus: z.int().min(0) })
    .optional(),
});
export type NodeFacts = z.infer<typeof NodeFacts>;

/** The most removed networks in one {@link Heartbeat}. */
export const mostReleased = 16;

/** A node's sign of life. It says what the node has applied, and what hinders it. */
export const Heartbeat = z.object({
  /** New for each start of the daemon. A heartbeat that was overtaken by its own run's {@link Goodbye} does not undo it. */
  Run: IdText,
  /** The last revision of the cluster's keys that the node follows. */
  KeysRevision: z.int().min(0),
  /** The last revision of the CAs for which the node has a certificate. */
  CasRevision: z.int().min(0),
  /** Networks that were removed without this node, and of which it has nothing left now. */
  Released: listOf(IdText, mostReleased),
  /** Why the node cannot take tasks. Empty if it can. */
  Hindrance: Message,
  /** What a user has to mend on the node, although it takes tasks. */
  Warning: Message.optional(),
  /** Set in the answer to DAEMON_REPLACED. It proves that the daemon has outlived the start of the newer one. */
  StillRuns: z.literal(true).optional(),
});
export type Heartbeat = z.infer<typeof Heartbeat>;

/** The longest entry of gossip about an endpoint, in bytes. */
export const longestEntry = 8192;
/** The most endpoints of a node on one network: a bridge has 1024 ports (BR_MAX_PORTS in net/bridge/br_private.h). */
export const mostEndpoints = 1024;

/** An entry of gossip about an endpoint, as text. Nodes check it as if they had heard it by gossip. */
export const EntryText = z.object({ Network: IdText, Key: IdText, Value: z.string().max(longestEntry) });
export type EntryText = z.infer<typeof EntryText>;

/** A goodbye has only as many endpoints as fit into this number of bytes. */
export const goodbyeBytes = 256 * 1024;

/** The last words of a daemon that ends in order. */
export const Goodbye = z.object({
  Run: IdText,
  /** restart: the host and its containers go on. shutdown: they end too. */
  Reason: z.enum(["restart", "shutdown"]),
  /** The node's endpoints. The managers hand them to the other nodes, which may not have heard of them yet. */
  Endpoints: listOf(EntryText, mostEndpoints),
});
export type Goodbye = z.infer<typeof Goodbye>;

/** The nodes of whose heartbeats a manager knows, each with the time since its last one, in ms. */
export const HeardNodes = listOf(z.object({ Node: IdText, Ago: z.number().min(0) }), 65_535);
export type HeardNodes = z.infer<typeof HeardNodes>;

/** How a manager is. */
export const ManagerStatus = z.object({
  HasQuorum: z.boolean(),
  /** When its records were last restored from a backup, in ms since 1970. 0 means never. */
  Restored: z.number(),
});
export type ManagerStatus = z.infer<typeof ManagerStatus>;

/** How far a new manager's etcd has copied the records, as a revision of the managers' store. */
export const CopyProgress = z.object({ Revision: z.int().min(0) });

/** A PKCS #10 signing request, in PEM. One of createSigningRequest() has about 400 characters. */
const SigningRequest = z.string().max(600);

/** The request of a node that wants to join a cluster. The join token comes in a header, which a manager checks before the body. */
export const JoinRequest = z.object({ SigningRequest, Node: NodeFacts });
export type JoinRequest = z.infer<typeof JoinRequest>;

/** The answer to a node that has joined. */
export const Joined = z.object({ Cluster: IdText, Node: IdText, Certificate });
export type Joined = z.infer<typeof Joined>;

/** The request of a node for a new certificate. */
export const RenewRequest = z.object({ SigningRequest });
export type RenewRequest = z.infer<typeof RenewRequest>;

/** The answer to a {@link RenewRequest}. */
export const Renewed = z.object({ Certificate });
export type Renewed = z.infer<typeof Renewed>;

/** The characters of a record's digest, and the most digests in one {@link RecordsRequest}. */
export const digestLength = 16;
export const mostKnown = 65_536;

/** Opens a stream of records. `Known` has the digests of the records that the node has already, one after the other; see digestOf(). */
export const RecordsRequest = z.object({ Known: z.string().max(mostKnown * digestLength) });

/**
 * Records of the managers, by their keys. The first message of a stream is complete: it has all records that the node lacks, and `Gone`
 * has the positions of the known records that no longer count. The later ones have those that changed; null stands for a deleted record.
 */
export const RecordChanges = z.object({
  Complete: z.boolean(),
  Records: z.record(z.string().max(500), z.unknown()),
  Gone: listOf(z.int(), mostKnown).optional(),
});
export type RecordChanges = z.infer<typeof RecordChanges>;

/** The most addresses of a node in one subnet: those of its endpoints, and spare ones. */
export const mostAddresses = 2 * mostEndpoints;

/** What a node says about its addresses in one subnet of a network, and what it needs; see assignAddresses(). */
export const AddressesRequest = z.object({
  Subnet: AddressInput,
  Kept: listOf(AddressInput, mostAddresses),
  Chosen: listOf(AddressInput, 64),
  Count: z.int().min(0).max(64),
  /** Whether the node cannot go on without the addresses. Other nodes then have to give back their spare ones. */
  Recall: z.boolean(),
  /** The revision of the last answer that the node knows. 0 if it knows none. */
  Revision: z.int().min(0).default(0),
  /** Set if the node has exposed the network to its own programs. It then keeps its own address, also without endpoints. */
  Exposed: z.literal(true).optional(),
});
export type AddressesRequest = z.infer<typeof AddressesRequest>;

/** All addresses that the node has in the subnet from now on. */
export const Addresses = z.object({ Addresses: listOf(AddressInput, mostAddresses), Revision: z.int() });
export type Addresses = z.infer<typeof Addresses>;

/** A node asks for its own removal. With `Force`, it goes also if other nodes need it as a relay. */
export const LeaveRequest = z.object({ Force: z.boolean() });
