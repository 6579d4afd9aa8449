import { elementOf, hostNetns, type NftTableObject, tableName } from "../../kernel/index.ts";
import type { nftables } from "../../kernel/netlink/index.ts";
import { filterChains, sandboxMarkChains } from "./filter.ts";
import { natChains } from "./nat.ts";

/**
 * The sets and maps of the host's table. Networks and ports add elements to them; the number of rules stays the same.
 */
const tableSets = {
  /** Bridges of weft's networks. */
  ifs: { key: ["ifname"] },
  /** Bridges whose sandboxes may talk to each other. Each element has the bridge twice: as input and as output. */
  icc: { key: ["ifname", "ifname"] },
  /** Bridges with a port to the underlay, so that other machines send to them too. */
  uplinked: { key: ["ifname"] },
  /** The same bridges, as in `icc`. Only the isolation of bridge ports filters packets that stay on such a bridge. */
  segment: { key: ["ifname", "ifname"] },
  /** Bridges of internal networks. Only traffic within the network passes. */
  internal: { key: ["ifname"] },
  /** Subnets with a way out. */
  pools4: { key: ["ipv4_addr"], interval: true },
  pools6: { key: ["ipv6_addr"], interval: true },
  /** Subnets whose packets to the outside get the host's address. */
  masq4: { key: ["ipv4_addr"], interval: true },
  masq6: { key: ["ipv6_addr"], interval: true },
  /** Subnets whose packets to the outside get an address that the user chose. */
  snat4: { key: ["ipv4_addr"], data: ["ipv4_addr"], interval: true },
  snat6: { key: ["ipv6_addr"], data: ["ipv6_addr"], interval: true },
  /**
   * Each bridge with its subnets. If a published port leads a packet back to its own bridge, the packet gets the host's
   * address. ICMP errors from a sandbox have to be about a connection of its own network.
   */
  own4: { key: ["ifname", "ipv4_addr"], interval: true },
  own6: { key: ["ifname", "ipv6_addr"], interval: true },
  /** Addresses of bridges. Only sandboxes of the same network may use them. */
  bridges4: { key: ["ipv4_addr"] },
  bridges6: { key: ["ipv6_addr"] },
  /** Ports that are open at the sandbox's own address, on networks with gateway mode routed. */
  open4: { key: ["ipv4_addr", "inet_proto", "inet_service"] },
  open6: { key: ["ipv6_addr", "inet_proto", "inet_service"] },
  /** Ports that are open at the sandbox's own address, but only for trusted interfaces. */
  trusted4: { key: ["ifname", "ipv4_addr", "inet_proto", "inet_service"] },
  trusted6: { key: ["ifname", "ipv6_addr", "inet_proto", "inet_service"] },
  /** Bridges and families with gateway mode nat-unprotected: all ports are open. */
  unprotected: { key: ["ifname", "nf_proto"] },
  /** Bridges and families with gateway mode routed: sandboxes answer pings. */
  routed: { key: ["ifname", "nf_proto"] },
  /**
   * Bridges that were in use when weft turned forwarding on. weft does not forward for them, because their ports may be
   * the host's own links to the outside.
   */
  guarded: { key: ["ifname"] },
  /**
   * Bridges that are not weft's and connect the host itself to its network. Only set beside a firewall that needs weft's
   * accept rule.
   */
  uplinks: { key: ["ifname"] },
  /** Bridges of Docker 27 or older that no policy of Docker's protects. */
  dockers: { key: ["ifname"] },
  /** Links and families from which the host forwarded packets before weft turned forwarding on for the whole host. */
  routers: { key: ["ifname", "nf_proto"] },
  /**
   * What happens to forwarded packets that are not from or to weft's networks. They are dropped for the families for
   * which weft turned forwarding on.
   */
  foreign: { key: ["nf_proto"], data: "verdict" },
  /** Ports published on one address of the host. */
  ports4: { key: ["ipv4_addr", "inet_proto", "inet_service"], data: ["ipv4_addr", "inet_service"] },
  ports6: { key: ["ipv6_addr", "inet_proto", "inet_service"], data: ["ipv6_addr", "inet_service"] },
  /** Ports published on all addresses of the host. */
  any4: { key: ["inet_proto", "inet_service"], data: ["ipv4_addr", "inet_service"] },
  any6: { key: ["inet_proto", "inet_service"], data: ["ipv6_addr", "inet_service"] },
  /**
   * Host ports that sandboxes on a bridge reach through the proxy, because NAT does not work for them. The bridge
   * driver adds them for networks without inter-container communication.
   */
  proxied: { key: ["ifname", "inet_proto", "inet_service"] },
  /** Host ports that weft has reserved, on any address. */
  reserved: { key: ["inet_proto", "inet_service"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

/** The names of the address families in elements of type `nf_proto`. */
export const protocolOf = { 4: "ipv4", 6: "ipv6" } as const;

/**
 * The host's nftables table. It isolates networks from each other and from other machines, redirects published ports,
 * and rewrites the source of packets to the outside. It is constant, and every bridge network wants it.
 * docs/internals/packet-path.md follows a packet through it.
 */
export const hostTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: tableName,
    sets: tableSets,
    chains: { ...filterChains, ...natChains },
  },
};

/**
 * The host's nftables table of family bridge. It marks the packets of sandboxes: once a packet has left the bridge,
 * nothing else tells by which port it came. The table is constant. Only networks whose bridge has a port to the
 * underlay want it, because only their rules check the mark.
 */
export const sandboxTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: { family: "bridge", table: tableName, sets: {}, chains: sandboxMarkChains },
};

/** Returns an element of one of the sets of {@link hostTable}. */
export const element = elementOf(tableName, tableSets);
