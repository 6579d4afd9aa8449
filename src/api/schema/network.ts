import { z } from "zod";
import { StringMap, Time } from "./fields.ts";

/** IPAM settings for one subnet, in both requests and responses. Field names match Docker's. */
export const IpamConfig = z
  .strictObject({
    Subnet: z
      .string()
      .optional()
      .meta({ description: "The subnet's prefix, such as 10.1.0.0/24 or fd00::/64." }),
    IPRange: z.string().optional().meta({
      description:
        "The part of the subnet from which endpoints get their addresses. Default: the whole subnet.",
    }),
    Gateway: z.string().optional(),
    AuxiliaryAddresses: StringMap.optional().meta({
      description: "Addresses that endpoints do not get, by name.",
    }),
  })
  .meta({ id: "IpamConfig" });
export type IpamConfig = z.infer<typeof IpamConfig>;

/** Body of POST /v1/networks. */
export const NetworkCreate = z
  .strictObject({
    Name: z.string(),
    Driver: z.string().default("bridge"),
    Scope: z.enum(["local", "global", "swarm"]).optional().meta({
      description:
        "global, or Docker's word swarm: the network is for all nodes of the cluster. Default: the driver's scope.",
    }),
    EnableIPv4: z.boolean().default(true),
    EnableIPv6: z.boolean().default(false),
    Internal: z.boolean().default(false),
    Attachable: z.boolean().default(false),
    ConfigOnly: z.boolean().default(false),
    ConfigFrom: z
      .string()
      .optional()
      .meta({ description: "The config-only network whose configuration this network copies." }),
    IPAM: z
      .strictObject({
        Driver: z.string().optional(),
        Options: StringMap.optional(),
        Config: z.array(IpamConfig).optional(),
      })
      .optional(),
    Options: StringMap.optional(),
    Labels: StringMap.optional(),
  })
  .meta({ id: "NetworkCreate" });
export type NetworkCreate = z.infer<typeof NetworkCreate>;
export type NetworkCreateInput = z.input<typeof NetworkCreate>;

/** Response to a create request. */
export const Created = z
  .strictObject({ Id: z.string(), Warnings: z.array(z.string()) })
  .meta({ id: "Created" });
export type Created = z.infer<typeof Created>;

/** Response to exposing a network to host processes. */
export const Exposure = z
  .strictObject({
    Domain: z.string().meta({ description: "The domain of the network's names, such as app.weft.internal." }),
    Warnings: z.array(z.string()).meta({
      description: "What keeps the host's programs from the names or the containers, and what to do.",
    }),
  })
  .meta({ id: "Exposure" });
export type Exposure = z.infer<typeof Exposure>;

/** An endpoint as shown when inspecting a network. */
const NetworkEndpoint = z
  .strictObject({
    Name: z.string(),
    EndpointID: z.string(),
    MacAddress: z.string(),
    IPv4Address: z
      .string()
      .meta({ description: "The address with its prefix length. Empty if there is none." }),
    IPv6Address: z.string(),
  })
  .meta({ id: "NetworkEndpoint" });

/** An endpoint of a cluster-wide network, on any node. */
const ClusterEndpoint = z
  .strictObject({
    Name: z.string(),
    Node: z.string().meta({ description: "The hostname of the endpoint's node." }),
    IPv4Address: z.string().meta({ description: "Empty if there is none." }),
    IPv6Address: z.string(),
    MacAddress: z.string().meta({ description: "Empty unless the network is an overlay." }),
    VTEP: z.string().meta({ description: "The address to which the tunnel sends the endpoint's frames." }),
    NodeAlive: z.boolean().meta({ description: "Whether gossip hears the endpoint's node." }),
  })
  .meta({ id: "ClusterEndpoint" });

const NetworkService = z
  .strictObject({
    Name: z.string(),
    Aliases: z.array(z.string()),
    VIPs: z.array(z.string()),
    Ports: z.array(z.string()).meta({ description: "Those of the routing mesh, such as 8080->80/tcp." }),
    Tasks: z.array(
      z.strictObject({
        Name: z.string(),
        Weight: z
          .number()
          .int()
          .meta({ description: "Its share of new connections. 0 while it starts or stops." }),
      }),
    ),
  })
  .meta({ id: "NetworkService" });

/** The network's parent interface on the host. */
export const NetworkParent = z
  .strictObject({
    Interface: z.string(),
    Origin: z.enum(["created", "adopted", "dummy"]).meta({
      description:
        "created: a VLAN sub-interface that weft created. adopted: a link that weft did not create. dummy: a link that leads nowhere, for a network without the option parent.",
    }),
    MTU: z.number().int().meta({ description: "Bytes." }),
    VLAN: z
      .strictObject({
        Interface: z
          .string()
          .optional()
          .meta({ description: "The link below. Absent if it is in another network namespace." }),
        Id: z.number().int(),
        Protocol: z.enum(["802.1Q", "802.1ad"]),
      })
      .optional(),
  })
  .meta({ id: "NetworkParent" });
export type NetworkParent = z.infer<typeof NetworkParent>;

export const Network = z
  .strictObject({
    Name: z.string(),
    Id: z.string(),
    Created: Time,
    Scope: z.enum(["local", "global"]).meta({
      description: "local: the network is on this host only. global: it is on all nodes of the cluster.",
    }),
    Driver: z.string(),
    EnableIPv4: z.boolean(),
    EnableIPv6: z.boolean(),
    IPAM: z.strictObject({ Driver: z.string(), Options: StringMap, Config: z.array(IpamConfig) }),
    Internal: z.boolean(),
    Attachable: z.boolean(),
    ConfigOnly: z.boolean(),
    ConfigFrom: z
      .string()
      .meta({ description: "The name of the config-only network. Empty if there is none." }),
    Options: StringMap,
    NoPolicy: z.string().optional().meta({
      description: "Present if the network's options allow no policy. It says why, and what to do.",
    }),
    Labels: StringMap,
    Containers: z
      .record(z.string(), NetworkEndpoint)
      .meta({ description: "The endpoints by the ids of their sandboxes. Empty in lists." }),
    Exposed: z
      .literal(true)
      .optional()
      .meta({ description: "Present if the programs of this host get the network's names and VIPs." }),
    Absent: z.string().optional().meta({ description: "Why this node lacks a network of the cluster." }),
    Parent: NetworkParent.optional().meta({
      description: "Present if the network is built on a link of the host. Absent in lists.",
    }),
    Interface: z
      .string()
      .optional()
      .meta({ description: "The network's link on the host. Only with `verbose`." }),
    IPAMStatus: z
      .array(
        z.strictObject({
          Subnet: z.string(),
          AddressesInUse: z.number().int(),
          AddressesFree: z
            .string()
            .meta({ description: "A whole number. For IPv6 it may have up to 39 digits." }),
        }),
      )
      .optional()
      .meta({ description: "Only with `verbose`." }),
    Endpoints: z.array(ClusterEndpoint).optional().meta({
      description:
        "The endpoints on all nodes, as gossip has told this node. Only with `verbose`, for networks of a cluster.",
    }),
    Services: z
      .array(NetworkService)
      .optional()
      .meta({ description: "As this node knows them. Present with `Endpoints`." }),
  })
  .meta({ id: "Network" });
export type Network = z.infer<typeof Network>;

/** Settings for connecting a container to a network. */
export const EndpointConfig = z
  .strictObject({
    Network: z.string().meta({ description: "The network's name or id." }),
    Aliases: z.array(z.string()).optional(),
    Links: z
      .array(z.string())
      .optional()
      .meta({ description: "Aliases for other sandboxes that only this sandbox can use, as `name:alias`." }),
    IPv4Address: z.string().optional(),
    IPv6Address: z.string().optional(),
    LinkLocalIPs: z.array(z.string()).optional(),
    MacAddress: z.string().optional(),
    GwPriority: z.number().int().optional(),
    DriverOpts: StringMap.optional(),
  })
  .meta({ id: "EndpointConfig" });
export type EndpointConfig = z.infer<typeof EndpointConfig>;

/** The body of POST /v1/networks/{network}/connect. */
export const NetworkConnect = EndpointConfig.omit({ Network: true })
  .extend({ Container: z.string() })
  .meta({ id: "NetworkConnect" });
export type NetworkConnect = z.infer<typeof NetworkConnect>;

/** The body of POST /v1/networks/{network}/disconnect. */
export const NetworkDisconnect = z
  .strictObject({ Container: z.string(), Force: z.boolean().default(false) })
  .meta({ id: "NetworkDisconnect" });
export type NetworkDisconnect = z.infer<typeof NetworkDisconnect>;

/** Names of the pruned networks. */
export const PruneReport = z
  .strictObject({ NetworksDeleted: z.array(z.string()) })
  .meta({ id: "PruneReport" });
export type PruneReport = z.infer<typeof PruneReport>;
