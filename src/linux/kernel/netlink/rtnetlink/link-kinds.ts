import { compact, type IpAddress, isIpv4, type MacAddress } from "../../../../core/index.ts";
import { type Attributes, attribute, attributes, readAttributes, writeAttribute } from "../attributes.ts";
import {
  bool8,
  type Codec,
  enumerated,
  ipAddress,
  struct,
  text,
  u8,
  u16,
  u16be,
  u32,
  vlanProtocol,
} from "../wire.ts";
import { commonLinkAttributes, ifinfomsg } from "./link-attributes.ts";
import { AF_UNSPEC } from "./protocol.ts";

/** A link type and its type-specific settings. */
export type LinkKind =
  | ({ readonly kind: "bridge" } & BridgeOptions)
  | ({ readonly kind: "veth" } & VethOptions)
  | ({ readonly kind: "vxlan" } & VxlanOptions)
  | ({ readonly kind: "macvlan" } & MacvlanOptions)
  | ({ readonly kind: "ipvlan" } & IpvlanOptions)
  | ({ readonly kind: "vlan" } & VlanOptions)
  | { readonly kind: "dummy" }
  | { readonly kind: "wireguard" }
  /** Any other link type. Created with the kernel's default settings. */
  | { readonly kind: "other"; readonly name: string };

/** Returns the kernel's name for a link type, such as `bridge`. */
export function kindName(kind: LinkKind): string {
  return kind.kind === "other" ? kind.name : kind.kind;
}

/** Bridge options (IFLA_BR_* in include/uapi/linux/if_link.h). Omitted options are left unchanged. */
export const bridgeOptions = attributes({
  /** Per-bridge br_netfilter switches that pass bridged frames through the IPv4 and IPv6 hooks. */
  nfCallIptables: attribute(36, bool8),
  nfCallIp6tables: attribute(37, bool8),
});

export type BridgeOptions = Attributes<typeof bridgeOptions>;

/**
 * The peer end of a new veth pair. The peer can't be given a master or brought up at creation time. Trying to
 * bring it up fails with ENOTCONN.
 */
export interface VethPeer {
  readonly name?: string | undefined;
  /** Interface index in the peer's namespace. Ignored unless the primary end's index is also set. */
  readonly index?: number | undefined;
  readonly mac?: MacAddress | undefined;
  /** In bytes. */
  readonly mtu?: number | undefined;
  readonly group?: number | undefined;
  /** Namespace to create the peer in. Defaults to the primary end's namespace. */
  readonly netnsFd?: number | undefined;
}

/** veth settings. `peer` is only used in requests; dumps report the peer's index in `lower`. */
export interface VethOptions {
  readonly peer?: VethPeer | undefined;
}

const peerAttributes = attributes(commonLinkAttributes);

const peerCodec: Codec<VethPeer> = {
  write(writer, { index = 0, ...rest }) {
    ifinfomsg.write(writer, { family: AF_UNSPEC, type: 0, index, flags: 0, change: 0 });
    peerAttributes.write(writer, rest);
  },
  read(bytes) {
    const { index } = ifinfomsg.read(bytes);
    return {
      ...(index === 0 ? {} : { index }),
      ...peerAttributes.read(bytes.subarray(ifinfomsg.size)),
    };
  },
};

/** VETH_INFO_PEER from include/uapi/linux/veth.h. */
const vethOptions: Codec<VethOptions> = attributes({ peer: attribute(1, peerCodec) });

/** IFLA_VLAN_* from include/uapi/linux/if_link.h. */
export const vlanOptions = attributes({
  /** VLAN ID, 0 to 4094. */
  id: attribute(1, u16),
  protocol: attribute(5, vlanProtocol),
});

/** VLAN settings. The parent interface is set in the link's `lower` field. */
export type VlanOptions = Attributes<typeof vlanOptions>;

/** enum macvlan_mode from include/uapi/linux/if_link.h. */
const macvlanMode = enumerated(u32, { private: 1, vepa: 2, bridge: 4, passthru: 8, source: 16 });

/** IFLA_MACVLAN_* from include/uapi/linux/if_link.h. */
export const macvlanOptions = attributes({
  mode: attribute(1, macvlanMode),
  flags: attribute(2, u16),
});

/** macvlan settings. The parent interface is set in the link's `lower` field. */
export type MacvlanOptions = Attributes<typeof macvlanOptions>;

/** enum ipvlan_mode from include/uapi/linux/if_link.h. */
const ipvlanMode = enumerated(u16, { l2: 0, l3: 1, l3s: 2 });

/** ipvlan isolation flags. If neither is set, the link is in `bridge` mode; see ip-link(8). */
export const IPVLAN_F_PRIVATE = 1;
export const IPVLAN_F_VEPA = 2;

/** IFLA_IPVLAN_* from include/uapi/linux/if_link.h. */
export const ipvlanOptions = attributes({
  mode: attribute(1, ipvlanMode),
  flags: attribute(2, u16),
});

/** ipvlan settings. The parent interface is set in the link's `lower` field. */
export type IpvlanOptions = Attributes<typeof ipvlanOptions>;

/** VXLAN `df` mode that copies the Don't Fragment bit from the inner packet (enum ifla_vxlan_df). */
export const VXLAN_DF_INHERIT = 2;

/** IFLA_VXLAN_* from include/uapi/linux/if_link.h. IPv4 and IPv6 addresses use separate attributes. */
const vxlanAttributes = attributes({
  id: attribute(1, u32),
  remote4: attribute(2, ipAddress),
  link: attribute(3, u32),
  local4: attribute(4, ipAddress),
  learning: attribute(7, bool8),
  sourcePorts: attribute(10, struct({ low: u16be, high: u16be })),
  port: attribute(15, u16be),
  remote6: attribute(16, ipAddress),
  local6: attribute(17, ipAddress),
  df: attribute(29, u8),
});

type VxlanAttributes = Attributes<typeof vxlanAttributes>;

/**
 * VXLAN link settings:
 *
 * - `id`: the VNI.
 * - `remote`: the default destination, either a VTEP or a multicast group.
 * - `local`: the source address.
 * - `link`: the underlay interface index.
 * - `port`: the UDP port. The kernel defaults to 8472; the IANA port is 4789.
 * - `sourcePorts`: the UDP source port range [`low`, `high`). If both are 0, the ephemeral range.
 *
 * Dumps omit unspecified addresses.
 */
export type VxlanOptions = Omit<VxlanAttributes, "remote4" | "remote6" | "local4" | "local6"> & {
  readonly remote?: IpAddress | undefined;
  readonly local?: IpAddress | undefined;
};

const vxlanOptions: Codec<VxlanOptions> = {
  write(writer, { remote, local, ...rest }) {
    vxlanAttributes.write(writer, {
      ...rest,
      ...(remote === undefined ? {} : isIpv4(remote) ? { remote4: remote } : { remote6: remote }),
      ...(local === undefined ? {} : isIpv4(local) ? { local4: local } : { local6: local }),
    });
  },
  read(bytes) {
    const { remote4, remote6, local4, local6, ...rest } = vxlanAttributes.read(bytes);
    return compact({ ...rest, remote: remote4 ?? remote6, local: local4 ?? local6 });
  },
};

/** A port's spanning tree state (BR_STATE_* in include/uapi/linux/if_bridge.h). */
const portState = enumerated(u8, {
  disabled: 0,
  listening: 1,
  learning: 2,
  forwarding: 3,
  blocking: 4,
});

/**
 * IFLA_BRPORT_* from include/uapi/linux/if_link.h, nested in IFLA_INFO_SLAVE_DATA or IFLA_PROTINFO. Options
 * omitted from a request are left unchanged.
 */
export const bridgePortOptions = attributes({
  state: attribute(1, portState),
  /** IFLA_BRPORT_MODE: allows frames to be sent back out the port they arrived on. */
  hairpin: attribute(4, bool8),
  learning: attribute(8, bool8),
  /** Floods unknown unicast frames to this port. */
  unicastFlood: attribute(9, bool8),
  multicastFlood: attribute(27, bool8),
  broadcastFlood: attribute(30, bool8),
  /** The bridge replies to ARP and NDP requests from its neighbor table instead of flooding them. */
  neighborSuppress: attribute(32, bool8),
  /** An isolated port exchanges frames only with ports that are not isolated. */
  isolated: attribute(33, bool8),
});

export type BridgePort = Attributes<typeof bridgePortOptions>;

type KnownKind = Exclude<LinkKind["kind"], "other">;

const noOptions: Codec<object> = { write: () => {}, read: () => ({}) };

// Keyed by the kernel's link type name (IFLA_INFO_KIND).
const dataCodecs: Readonly<Record<KnownKind, Codec<object>>> = {
  bridge: bridgeOptions,
  veth: vethOptions,
  vxlan: vxlanOptions,
  macvlan: macvlanOptions,
  ipvlan: ipvlanOptions,
  vlan: vlanOptions,
  dummy: noOptions,
  wireguard: noOptions,
};

function isKnownKind(name: string): name is KnownKind {
  return Object.hasOwn(dataCodecs, name);
}

/** IFLA_LINKINFO: a link's type and bridge port settings. */
export interface LinkInfo {
  readonly kind?: LinkKind | undefined;
  readonly port?: BridgePort | undefined;
}

/** IFLA_INFO_* from include/uapi/linux/if_link.h. */
const IFLA_INFO_KIND = 1;
const IFLA_INFO_DATA = 2;
const IFLA_INFO_SLAVE_KIND = 4;
const IFLA_INFO_SLAVE_DATA = 5;

/** Codec for {@link LinkInfo}. The link type determines how the nested data is encoded. */
export const linkInfo: Codec<LinkInfo> = {
  write(writer, { kind, port }) {
    if (kind !== undefined) {
      writeAttribute(writer, IFLA_INFO_KIND, false, (w) => text.write(w, kindName(kind)));
      if (kind.kind !== "other") writeUnlessEmpty(IFLA_INFO_DATA, dataCodecs[kind.kind], kind);
    }
    if (port !== undefined) {
      writeAttribute(writer, IFLA_INFO_SLAVE_KIND, false, (w) => text.write(w, "bridge"));
      writeUnlessEmpty(IFLA_INFO_SLAVE_DATA, bridgePortOptions, port);
    }

    function writeUnlessEmpty<T>(number: number, codec: Codec<T>, value: T): void {
      const start = writer.length;
      writeAttribute(writer, number, true, (w) => codec.write(w, value));
      if (writer.length === start + 4) writer.length = start; // only the header was written
    }
  },
  read(bytes) {
    const found = new Map<number, Buffer>();
    for (const { number, payload } of readAttributes(bytes)) found.set(number, payload);
    const name = found.get(IFLA_INFO_KIND);
    const master = found.get(IFLA_INFO_SLAVE_KIND);
    const isPort = master !== undefined && text.read(master) === "bridge";
    return compact({
      kind: name && readKind(text.read(name), found.get(IFLA_INFO_DATA)),
      port: isPort ? bridgePortOptions.read(found.get(IFLA_INFO_SLAVE_DATA) ?? Buffer.alloc(0)) : undefined,
    });
  },
};

function readKind(name: string, data: Buffer | undefined): LinkKind {
  if (!isKnownKind(name)) return { kind: "other", name };
  const options = data === undefined ? {} : dataCodecs[name].read(data);
  return { ...options, kind: name } as LinkKind; // decoded by the matching codec
}
