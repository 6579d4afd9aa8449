// A cluster with WireGuard has a subnet of /16, in 16 blocks of /20. A node has its number in each block that it uses.
//
// WireGuard takes packets from one address from one peer only. So a node's own address, in the first block, can use only one way to a
// peer at a time: the direct one, or one relay. Each other block always uses the same way. So the nodes can probe all ways at all times.

import type { KeyObject } from "node:crypto";
import {
  addToAddress,
  firstAddress,
  type IpAddress,
  interfaceAddress,
  type Prefix,
  prefixOf,
} from "../../core/index.ts";
import { hostNetns, type KernelObject, type WireguardPeerObject, wireguardLink } from "../../kernel/index.ts";
import { closedUplink, relayObjects, wireguardGuard } from "../firewall/wireguard-guard.ts";

const blockLength = 20;
const blockSize = 2 ** (32 - blockLength);
/** The highest number of a node. The last block ends with the subnet's broadcast address. */
export const mostWireguardNodes = blockSize - 2;

/** The block of the addresses that gossip, tunnels and etcd use. */
export const nodeBlock = 0;
/** The block for the probes of the direct way. */
const directBlock = 1;
/** The other blocks. Each relay needs one. */
export const relayBlocks: readonly number[] = Array.from({ length: 14 }, (_, index) => 2 + index);

/** A way between two nodes: {@link directWay}, or the number of the relay. */
export type Way = number;
/** No node has this number. */
export const directWay: Way = 0;

/** A node that passes on the packets of others. */
export interface Relay {
  readonly number: number;
  /** One of {@link relayBlocks}. */
  readonly block: number;
}

/** Returns the ways that a node probes, each with its block. */
export function probeBlocks({ number: own, relays }: Wireguard): ReadonlyMap<Way, number> {
  const others = relays.filter(({ number }) => number !== own);
  return new Map([[directWay, directBlock], ...others.map(({ number, block }) => [number, block] as const)]);
}

/** Returns the address in a block of the node with this number. */
export function tunnelAddress(subnet: Prefix, block: number, node: number): IpAddress {
  return addToAddress(firstAddress(subnet), block * blockSize + node);
}

/** Another node. */
interface WireguardNode extends Pick<WireguardPeerObject, "publicKey" | "search"> {
  readonly number: number;
  /** The way of the packets between this host and the node. */
  readonly way: Way;
}

/** What a node's WireGuard link follows from. */
export interface Wireguard {
  readonly subnet: Prefix;
  /** This node's number, its UDP port, and its keys. */
  readonly number: number;
  readonly port: number;
  readonly publicKey: string;
  readonly privateKey: KeyObject;
  /** Of the link, in bytes. */
  readonly mtu: number;
  /** The host's bridges to its LANs. */
  readonly uplinkBridges: readonly string[];
  /** This node may be among them. */
  readonly relays: readonly Relay[];
  readonly peers: readonly WireguardNode[];
}

const onLink = { netns: hostNetns, link: wireguardLink } as const;

/** Returns the objects by which this host reaches the other nodes. */
export function planWireguard(wireguard: Wireguard): readonly KernelObject[] {
  const { subnet, number, port, publicKey, privateKey, mtu, uplinkBridges, relays, peers } = wireguard;
  const own = tunnelAddress(subnet, nodeBlock, number);
  const forProbes = Array.from(probeBlocks(wireguard).values(), (block) =>
    interfaceAddress(tunnelAddress(subnet, block, number), 32),
  );
  return [
    { kind: "link", netns: hostNetns, name: wireguardLink, spec: { type: "wireguard" }, mtu },
    { kind: "wireguard-device", ...onLink, port, publicKey, privateKey },
    // The link sets this when it comes up (wg_open() in drivers/net/wireguard/device.c). weft wants it too, so that it restores the former value.
    { kind: "sysctl", netns: hostNetns, key: "net/ipv4/conf/all/send_redirects", value: "0" },
    ...[interfaceAddress(own, 16), ...forProbes].map(
      (address) => ({ kind: "address", ...onLink, address }) as const,
    ),
    { kind: "up", ...onLink },
    wireguardGuard(subnet, prefixOf(own, blockLength), own),
    ...uplinkBridges.map(closedUplink),
    ...(relays.some((relay) => relay.number === number) ? relayObjects : []),
    ...peers.flatMap((peer) => planPeer(wireguard, peer)),
  ];
}

function planPeer(
  { subnet, number: own, relays, peers }: Wireguard,
  node: WireguardNode,
): readonly KernelObject[] {
  const { number, publicKey, search } = node;
  const route = (block: number, length: number, peer: string): KernelObject => {
    const prefix = prefixOf(tunnelAddress(subnet, block, number), length);
    return { kind: "wireguard-route", ...onLink, prefix, peer };
  };
  const relay = peers.find((one) => one.number === node.way);
  return [
    { kind: "wireguard-peer", ...onLink, publicKey, search },
    route(nodeBlock, 32, relay?.publicKey ?? publicKey),
    route(directBlock, 32, publicKey),
    // A relay gets all probes of its block, and hands each to its node.
    ...relays.filter((one) => one.number === number).map(({ block }) => route(block, blockLength, publicKey)),
    ...relays.filter((one) => one.number === own).map(({ block }) => route(block, 32, publicKey)),
  ];
}
