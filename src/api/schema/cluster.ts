import { z } from "zod";
import { StringMap, Time } from "./fields.ts";

/** An address range from which overlay subnets are allocated. */
export const AddressPool = z
  .strictObject({
    Base: z.string().meta({ description: "The block's prefix, such as 10.64.0.0/10 or fd00:1::/48." }),
    Size: z.number().int().min(1).max(128).meta({ description: "The prefix length of each subnet." }),
  })
  .meta({ id: "AddressPool" });
export type AddressPool = z.infer<typeof AddressPool>;

const AdvertiseAddr = z.string().optional().meta({
  description:
    "The address at which the other nodes reach this host, or the interface that has it. With WireGuard, it may be the address of a router that forwards the ports.",
});
const DataPathAddr = z.string().optional().meta({
  description: "The host's address for the packets of overlay networks. Default: AdvertiseAddr.",
});

const WireguardPort = z.number().int().min(1).max(65_535).optional().meta({
  description: "This host's UDP port in a cluster with WireGuard. Default: 51820.",
});

const CertificateExpiry = z
  .number()
  .int()
  .min(3600)
  .meta({ description: "The lifetime of the nodes' certificates in seconds." });

const Availability = z.enum(["active", "pause", "drain"]).meta({
  description: "Whether the node takes tasks of services: active: yes; pause: no new ones; drain: none.",
});

/** Body of POST /v1/cluster/init: settings for a new cluster and its first manager. */
export const ClusterInit = z
  .strictObject({
    AdvertiseAddr,
    ListenAddr: z.string().optional().meta({
      description:
        "The address and port at which the manager accepts other nodes. Default: port 2377 of every address.",
    }),
    DataPathAddr,
    // Same range as Docker (https://docs.docker.com/reference/cli/docker/swarm/init/#data-path-port).
    DataPathPort: z
      .number()
      .int()
      .min(1024)
      .max(49_151)
      .default(4789)
      .meta({ description: "The UDP port of VXLAN on every node. Encrypted networks use the next port." }),
    GossipPort: z
      .number()
      .int()
      .min(1024)
      .max(49_151)
      .default(7946)
      .meta({ description: "The TCP and UDP port by which the nodes talk to each other." }),
    Wireguard: z
      .boolean()
      .optional()
      .meta({ description: "Whether the nodes talk to each other by WireGuard." }),
    WireguardPort,
    WireguardSubnet: z.string().optional().meta({
      description: "An IPv4 subnet of /16 for the nodes' addresses inside WireGuard. Default: 198.19.0.0/16.",
    }),
    DefaultAddrPools: z.array(AddressPool).default([]).meta({
      description: "Default: subnets of /24 from 10.0.0.0/8, and IPv6 subnets of the cluster's own.",
    }),
    CertificateExpiry: CertificateExpiry.optional(),
    Availability: Availability.optional(),
  })
  .meta({ id: "ClusterInit" });
export type ClusterInit = z.infer<typeof ClusterInit>;
export type ClusterInitInput = z.input<typeof ClusterInit>;

/** A backup is restored from a single base64 string, and Node limits strings to 512 MB. */
export const maxBackupBytes = 256 * 1024 * 1024;

/** Body of POST /v1/cluster/restore. The addresses apply only if the host is not in a cluster. */
export const ClusterRestore = ClusterInit.pick({
  AdvertiseAddr: true,
  ListenAddr: true,
  DataPathAddr: true,
  WireguardPort: true,
})
  .extend({ Backup: z.string().meta({ description: "The answer of GET /v1/cluster/backup, in base64." }) })
  .meta({ id: "ClusterRestore" });
export type ClusterRestore = z.infer<typeof ClusterRestore>;

/** Body of POST /v1/cluster/join. */
export const ClusterJoin = z
  .strictObject({
    Token: z
      .string()
      .optional()
      .meta({ description: "A node of the cluster needs none to turn to a manager's new address." }),
    Manager: z
      .string()
      .meta({ description: "A manager's address, with its port if it is not 2377: HOST or HOST:PORT." }),
    AdvertiseAddr,
    DataPathAddr,
    WireguardPort,
  })
  .meta({ id: "ClusterJoin" });
export type ClusterJoin = z.infer<typeof ClusterJoin>;

/** The IDs assigned when a host creates or joins a cluster. */
export const ClusterMembership = z
  .strictObject({ ClusterId: z.string(), NodeId: z.string(), Warnings: z.array(z.string()).optional() })
  .meta({ id: "ClusterMembership" });
export type ClusterMembership = z.infer<typeof ClusterMembership>;

const HeartbeatTimeout = z.number().min(3).max(3600).meta({
  description:
    "Seconds without a heartbeat after which a node gets no tasks. The tasks of a dead host then move.",
});
const RestartGrace = z.number().min(0).max(86_400).meta({
  description:
    "Seconds for which a node whose daemon is away keeps its tasks and names, while its host answers.",
});

export const Cluster = z
  .strictObject({
    Id: z.string(),
    Created: Time,
    DataPathPort: z.number().int(),
    WireguardSubnet: z
      .string()
      .optional()
      .meta({ description: "Set if the nodes talk to each other by WireGuard." }),
    DefaultAddrPools: z.array(AddressPool),
    CertificateExpiry,
    HeartbeatTimeout,
    RestartGrace,
    Nodes: z.number().int().meta({ description: "The number of nodes, with the managers." }),
    Managers: z.number().int(),
    Quorum: z.strictObject({
      Reached: z.boolean().meta({ description: "Whether this manager takes changes." }),
      Required: z.number().int().meta({ description: "How many managers have to answer." }),
      FaultTolerance: z.number().int().meta({ description: "How many more managers may fail." }),
      Unreachable: z.array(z.string()).meta({ description: "The managers that do not answer." }),
      Leader: z
        .boolean()
        .meta({ description: "Whether this manager places the tasks and replaces the keys." }),
      Advice: z.string().meta({ description: "What to do. Empty if all is well." }),
    }),
  })
  .meta({ id: "Cluster" });
export type Cluster = z.infer<typeof Cluster>;

/** Body of POST /v1/cluster/update. Omitted fields are left unchanged. */
export const ClusterUpdate = z
  .strictObject({
    DefaultAddrPools: z.array(AddressPool).optional(),
    CertificateExpiry: CertificateExpiry.optional(),
    HeartbeatTimeout: HeartbeatTimeout.optional(),
    RestartGrace: RestartGrace.optional(),
  })
  .meta({ id: "ClusterUpdate" });
export type ClusterUpdate = z.infer<typeof ClusterUpdate>;

export const NodeRole = z.enum(["worker", "manager"]).meta({ id: "NodeRole" });
export type NodeRole = z.infer<typeof NodeRole>;

/** The token and manager address to pass in {@link ClusterJoin}. */
export const JoinToken = z.strictObject({ Token: z.string(), Manager: z.string() }).meta({ id: "JoinToken" });
export type JoinToken = z.infer<typeof JoinToken>;
/** `rotate` first revokes the role's tokens. `ttl`, in seconds, requests a single-use token. */
export type JoinTokenOptions = { readonly rotate: boolean; readonly ttl?: number | undefined };

/** The keys that encrypt traffic between nodes. */
export const ClusterKeys = z
  .strictObject({
    Keys: z
      .array(
        z.strictObject({
          Id: z
            .string()
            .meta({ description: "The beginning of the key's SHA-256 digest. The key itself is secret." }),
          Use: z.enum(["send", "receive"]).meta({ description: "receive: a key that comes or goes." }),
        }),
      )
      .meta({ description: "One key, or two while a key is being replaced." }),
    Changed: Time,
    Lagging: z.array(z.string()).meta({ description: "The nodes that do not follow the last change yet." }),
  })
  .meta({ id: "ClusterKeys" });
export type ClusterKeys = z.infer<typeof ClusterKeys>;

/** Only `ready` nodes are assigned new tasks, and only `down` nodes have their tasks rescheduled. */
export const NodeState = z.enum(["ready", "unready", "away", "disconnected", "down"]).meta({
  description:
    "unready: it answers, but cannot take tasks; away: its daemon has ended in order; disconnected: no manager hears it; down: its tasks run elsewhere.",
});
export type NodeState = z.infer<typeof NodeState>;

/** Why a node is in its current state. */
export const NodeStatusCode = z.enum([
  "ready",
  "unready",
  "shutdown",
  "daemon-stopped",
  "awaiting-reconnect",
  "manager-isolated",
  "daemon-exited",
  "no-heartbeat",
  "host-unreachable",
  "daemon-crashed",
  "grace-expired",
  "removed",
]);
export type NodeStatusCode = z.infer<typeof NodeStatusCode>;

export const Node = z
  .strictObject({
    Id: z.string(),
    Hostname: z
      .string()
      .meta({ description: "The host's name when it joined, or the name that a user gave it." }),
    UniqueName: z.string().optional().meta({
      description:
        "Set if another node had the hostname first. Tasks, flows and traces then name the node so.",
    }),
    Version: z.string().meta({ description: "The version of weft on the node." }),
    Role: NodeRole,
    Availability,
    Labels: StringMap,
    Status: NodeState,
    StatusCode: NodeStatusCode,
    Message: z.string().meta({
      description:
        "Why the node is not ready, is skipped by constraints, or holds up a replacement of the CA.",
    }),
    Address: z.string().meta({ description: "The address at which the other nodes reach the node." }),
    DataAddress: z.string().meta({ description: "The address at which the node's tunnels end." }),
    Wireguard: z
      .strictObject({
        PublicKey: z.string(),
        Endpoint: z.string().meta({
          description:
            "The node's address and port outside the tunnel, as far as the node that answers knows.",
        }),
        Relay: z.boolean().meta({ description: "Whether the node passes on the packets of others." }),
        Path: z.string().meta({
          description:
            "From the node that answers: direct, or relay NAME. (silent) follows if nothing arrives. Empty for that node itself.",
        }),
      })
      .optional()
      .meta({
        description: "Set in a cluster with WireGuard. Address and DataAddress are inside the tunnel then.",
      }),
    Machine: z
      .strictObject({ Architecture: z.string(), MemoryBytes: z.number().int(), Cpus: z.number().int() })
      .optional()
      .meta({ description: "What constraints and reservations find on the node." }),
    Joined: Time,
    Self: z.boolean().meta({ description: "True for the node that answers." }),
  })
  .meta({ id: "Node" });
export type Node = z.infer<typeof Node>;

/** Body of POST /v1/nodes/{node}/update. */
export const NodeUpdate = z
  .strictObject({
    Role: NodeRole.optional(),
    Hostname: z.string().optional().meta({ description: "A new name. A node cannot rename itself." }),
    Availability: Availability.optional(),
    Relay: z.boolean().optional().meta({
      description: "Whether a worker passes on the packets of other nodes. It can read and forge them.",
    }),
    Force: z.boolean().optional().meta({ description: "Ends a relay also if other nodes may need it." }),
    Labels: StringMap.optional().meta({ description: "Labels to add, or to give another value." }),
    RemovedLabels: z.array(z.string()).optional().meta({ description: "The keys of labels to remove." }),
    ConfirmedAddress: z.string().optional().meta({
      description: "Confirms that the node, and no thief, has renewed its certificate at this address.",
    }),
  })
  .meta({ id: "NodeUpdate" });
export type NodeUpdate = z.infer<typeof NodeUpdate>;
