import { createSecretKey } from "node:crypto";
import {
  type IpAddress,
  type Prefix,
  parseAddress,
  parseInterfaceAddress,
  parseMac,
} from "../../../src/core/index.ts";
import {
  hostNetns,
  type IpsecPolicyObject,
  type IpsecStateObject,
  type IpvlanSpec,
  type KernelObject,
  type LinkObject,
  type MacvlanSpec,
  type NetnsRef,
  type NftElementObject,
  type NftTableObject,
  type PortObject,
  type SysctlObject,
  tableName,
} from "../../../src/linux/kernel/index.ts";
import type { ResourceObject, Wanted } from "../../../src/linux/reconciler/index.ts";

export const netnsDir = "/run/test/netns";
export const fileDir = "/run/test/files";
/** The test sandbox's namespace. */
export const sandbox: NetnsRef = `${netnsDir}/one`;

export const netns = (path: NetnsRef = sandbox): KernelObject => ({ kind: "netns", netns: path });

export const bridge = (name = "br0", more: Partial<LinkObject> = {}): LinkObject => ({
  kind: "link",
  netns: hostNetns,
  name,
  spec: { type: "bridge" },
  ...more,
});

export const adopted = (name: string): LinkObject => bridge(name, { spec: { type: "adopted" } });

export const veth = (name = "veth0", peer = "eth0", ns: NetnsRef = sandbox): LinkObject =>
  bridge(name, { spec: { type: "veth", peer: { netns: ns, name: peer } } });

export const vlan = (id: number, parent = "eth9"): LinkObject =>
  bridge(`${parent}.${id}`, { spec: { type: "vlan", parent, id, protocol: "802.1Q" } });

export const macvlan = (mode: MacvlanSpec["mode"], parent = "eth9", ns: NetnsRef = sandbox): LinkObject =>
  bridge("eth0", { netns: ns, spec: { type: "macvlan", parent, mode } });

export const ipvlan = (
  mode: IpvlanSpec["mode"],
  flag: IpvlanSpec["flag"],
  parent = "eth9",
  ns: NetnsRef = sandbox,
): LinkObject => bridge("eth0", { netns: ns, spec: { type: "ipvlan", parent, mode, flag } });

export const address = (link: string, text: string, ns: NetnsRef = hostNetns): KernelObject => ({
  kind: "address",
  netns: ns,
  link,
  address: parseInterfaceAddress(text),
});

export const up = (link: string, ns: NetnsRef = hostNetns): KernelObject => ({
  kind: "up",
  netns: ns,
  link,
});

export const port = (link = "veth0", master = "br0"): PortObject => ({
  kind: "port",
  netns: hostNetns,
  link,
  master,
  hairpin: false,
  isolated: false,
});

/** A VXLAN interface with local address 192.0.2.1. */
export const vxlan = (vni = 70_000): LinkObject =>
  bridge("vx0", { spec: { type: "vxlan", vni, local: parseAddress("192.0.2.1"), port: 4789 } });

/** An FDB entry for a remote MAC. With `destination` it is a VXLAN entry, otherwise a bridge entry. */
export const fdb = (link: string, destination?: string): KernelObject => ({
  kind: "fdb",
  netns: hostNetns,
  link,
  mac: parseMac("02:42:0a:58:00:03"),
  ...(destination === undefined ? {} : { destination: parseAddress(destination) }),
});

export const neighbor = (link: string, text: string, mac = "02:42:0a:58:00:03"): KernelObject => ({
  kind: "neighbor",
  netns: hostNetns,
  link,
  address: parseAddress(text),
  mac: parseMac(mac),
});

/** An ESP SA from 192.0.2.1 to 192.0.2.2. Every byte of its key is `fill`. */
export const ipsecState = (spi = 0x1000, fill = 1): IpsecStateObject => ({
  kind: "ipsec-state",
  netns: hostNetns,
  source: parseAddress("192.0.2.1"),
  destination: parseAddress("192.0.2.2"),
  spi,
  key: createSecretKey(Buffer.alloc(36, fill)),
});

/** A policy that encrypts marked VXLAN packets to 192.0.2.2 using the SA with this SPI. */
export const ipsecPolicy = (spi = 0x1000): IpsecPolicyObject => ({
  kind: "ipsec-policy",
  netns: hostNetns,
  source: parseAddress("192.0.2.1"),
  destination: parseAddress("192.0.2.2"),
  port: 4789,
  mark: 0x8000000,
  spi,
});

/** A bridge, a VXLAN tunnel, and the FDB and neighbor entries for one remote endpoint. */
export const overlay: readonly KernelObject[] = [
  bridge("ov0", { mac: parseMac("02:57:00:00:00:01") }),
  vxlan(),
  { ...port("vx0", "ov0"), tunnel: true },
  up("ov0"),
  up("vx0"),
  fdb("vx0", "192.0.2.2"),
  fdb("vx0"),
  neighbor("ov0", "10.88.0.3"),
  neighbor("ov0", "fd88::3"),
];

export const route = (link: string, gateway: string, destination = "0.0.0.0/0"): KernelObject => ({
  kind: "route",
  netns: sandbox,
  link,
  destination: destination as Prefix, // the tests write prefixes in canonical form
  gateway: gateway as IpAddress,
  metric: 0,
});

export const sysctl = (key: string, value: string, link?: string): SysctlObject => ({
  kind: "sysctl",
  netns: hostNetns,
  key,
  value,
  ...(link === undefined ? {} : { link }),
});

export const file = (name: string, content: string): KernelObject => ({
  kind: "file",
  path: `${fileDir}/one/${name}`,
  content,
});

const setType = { key: ["ifname"] } as const;

export const table = (ns: NetnsRef = hostNetns, version = "first"): NftTableObject => ({
  kind: "nft-table",
  netns: ns,
  definition: {
    family: "inet",
    table: tableName,
    sets: { icc: setType },
    chains: { [version]: { rules: [] } },
  },
});

export const element = (name: string, ns: NetnsRef = hostNetns): NftElementObject => ({
  kind: "nft-element",
  netns: ns,
  family: "inet",
  table: tableName,
  set: "icc",
  type: setType,
  element: { key: [name] },
});

export const resource = (id: string, more: Partial<ResourceObject> = {}): ResourceObject => ({
  kind: "resource",
  type: "thing",
  id,
  spec: {},
  within: [],
  ...more,
});

/** Wraps objects as desired-state entries with no effects. */
export const wanted = (...objects: readonly Wanted["object"][]): readonly Wanted[] =>
  objects.map((object) => ({ object }));
