import {
  addressPart,
  familyOf,
  type Id,
  type InterfaceAddress,
  type MacAddress,
  macFromBytes,
} from "../../core/index.ts";
import { type Effect, hostNetns, type KernelObject, type NetnsRef } from "../../kernel/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import type { DriverEndpoint, DriverJoin, DriverNetwork } from "../contract.ts";
import { hostForwarding, isSmallLink } from "../firewall/forwarding.ts";
import { networkElements } from "../firewall/network-elements.ts";
import { hostTable, sandboxTable } from "../firewall/table.ts";
import { enabledSysctl, ipv6Sysctls, lacksIpv6 } from "../ipv6-sysctls.ts";
import { planUnderlayPorts } from "./bridge-parent.ts";
import type { BridgeAnswer } from "./facts.ts";
import type { BridgeOptions } from "./options.ts";

/**
 * Returns the name of the host's end of an endpoint's veth pair: `veth` and 11 digits of the endpoint's id, 15 bytes in
 * all.
 */
export function hostLinkName(endpoint: Id): string {
  return `veth${endpoint.slice(0, 11)}`;
}

/** Returns the objects that the host must have for a bridge network. */
export function planBridgeNetwork(
  network: DriverNetwork,
  options: BridgeOptions,
  answer: BridgeAnswer,
): readonly Wanted[] {
  const objects = [
    ...bridgeLink(network, options, answer),
    ...hostForwarding(network, answer),
    hostTable,
    ...(hasUplink(network, answer) ? [sandboxTable] : []),
    ...networkElements(network, options, {
      bridge: answer.bridge,
      addresses: bridgeAddresses(network, options),
      hasUplink: hasUplink(network, answer),
    }),
  ];
  return [...objects.map((object) => ({ object })), ...planUnderlayPorts(answer)];
}

/**
 * Returns the MTU of the network's links in bytes: the user's choice, but not more than the parent's. Undefined if
 * there is neither. Linux then uses its default.
 */
export function mtuOf(
  { mtu }: Pick<BridgeOptions, "mtu">,
  { parent }: Pick<BridgeAnswer, "parent">,
): number | undefined {
  return parent === undefined ? mtu : Math.min(mtu ?? parent.mtu, parent.mtu);
}

/**
 * Returns the MTU that weft gives the bridge itself. Undefined for an adopted bridge, and for a bridge that takes the
 * MTU of its ports.
 */
export function givenMtu(
  options: Pick<BridgeOptions, "mtu">,
  answer: Pick<BridgeAnswer, "adopted" | "parent">,
): number | undefined {
  return answer.adopted ? undefined : mtuOf(options, answer);
}

/** Returns true if the bridge has a port to the underlay, so that sandboxes share the bridge with other machines. */
function hasUplink({ internal }: DriverNetwork, { underlayPorts = [] }: BridgeAnswer): boolean {
  return !internal && underlayPorts.length > 0;
}

function bridgeLink(network: DriverNetwork, options: BridgeOptions, answer: BridgeAnswer): KernelObject[] {
  const { bridge, adopted } = answer;
  const link: KernelObject = adopted
    ? { kind: "link", netns: hostNetns, name: bridge, spec: { type: "adopted" } }
    : {
        kind: "link",
        netns: hostNetns,
        name: bridge,
        spec: { type: "bridge" },
        mac: answer.mac ?? bridgeMac(network.id),
        mtu: mtuOf(options, answer),
        alias: `weft network ${network.name}`,
      };
  return [
    link,
    ...bridgeSysctls(network, options, answer),
    ...bridgeAddresses(network, options).map(
      (address): KernelObject => ({ kind: "address", netns: hostNetns, link: bridge, address }),
    ),
    { kind: "up", netns: hostNetns, link: bridge },
  ];
}

function bridgeSysctls(network: DriverNetwork, options: BridgeOptions, answer: BridgeAnswer): KernelObject[] {
  return [...forwardingSysctl(network, answer), ...ipv6SysctlsOfBridge(network, options, answer)];
}

/** Linux forwards an IPv4 packet only if forwarding is on for the link on which the packet arrived. */
function forwardingSysctl({ internal, ipv4 }: DriverNetwork, { bridge }: BridgeAnswer): KernelObject[] {
  if (internal || !ipv4) return [];
  const key = `net/ipv4/conf/${bridge}/forwarding`;
  return [{ kind: "sysctl", netns: hostNetns, key, value: "1", link: bridge, opensTraffic: true }];
}

function ipv6SysctlsOfBridge(
  network: DriverNetwork,
  options: BridgeOptions,
  answer: BridgeAnswer,
): KernelObject[] {
  const { bridge, adopted, ipv6Available, advertisedLinks } = answer;
  if (!ipv6Available) return [];
  const ipv6 = bridgeHasIpv6(network, options);
  if (!ipv6 && isSmall(options, answer)) return [];
  // The host may use an adopted bridge for its own traffic. It would lose its addresses there, or its way out.
  const isHosts = adopted && (hasUplink(network, answer) || advertisedLinks.includes(bridge));
  if (!isHosts) return ipv6Sysctls(hostNetns, bridge, ipv6, undefined);
  return ipv6 ? [enabledSysctl(hostNetns, bridge)] : [];
}

/** Returns true if the host itself will have IPv6 on the network's bridge. */
export function bridgeHasIpv6(
  { ipv6 }: Pick<DriverNetwork, "ipv6">,
  { gatewayMode }: Pick<BridgeOptions, "gatewayMode">,
): boolean {
  return ipv6 && gatewayMode[6] !== "isolated";
}

/**
 * Returns true if the MTU of the bridge is too small for IPv6. This is the MTU that weft gives the bridge, or otherwise
 * the one that was found.
 */
function isSmall(options: BridgeOptions, answer: BridgeAnswer): boolean {
  const given = givenMtu(options, answer);
  return given === undefined ? isSmallLink(answer, answer.bridge) : lacksIpv6(given);
}

/**
 * Returns the bridge's own MAC address, which is locally administered. Otherwise the bridge would take the lowest MAC
 * address of its ports. That one changes as sandboxes come and go, and neighbours would still send to the old address.
 */
function bridgeMac(id: Id): MacAddress {
  return macFromBytes(Buffer.from(`02${id.slice(0, 10)}`, "hex"));
}

/**
 * Returns the addresses of the bridge itself. The host uses them to talk to its sandboxes, and sandboxes use them to
 * reach the host.
 */
export function bridgeAddresses(
  { pools }: Pick<DriverNetwork, "pools">,
  options: BridgeOptions,
): readonly InterfaceAddress[] {
  return pools.flatMap(({ family, gateway }) => {
    const none = options.gatewayMode[family] === "isolated" || (options.inhibitIpv4 && family === 4);
    return gateway === undefined || none ? [] : [gateway];
  });
}

/** Returns the objects for an endpoint of a bridge network that is in a sandbox. */
export function planBridgeEndpoint(
  network: DriverNetwork,
  endpoint: DriverEndpoint,
  { netns, ifname, publishes }: DriverJoin,
  options: BridgeOptions,
  answer: BridgeAnswer,
): readonly Wanted[] {
  const name = hostLinkName(endpoint.id);
  const mac = endpoint.macAddress;
  const mtu = mtuOf(options, answer);
  const link: KernelObject = {
    kind: "link",
    netns: hostNetns,
    name,
    spec: { type: "veth", peer: { netns, name: ifname, mac } },
    mtu,
  };
  const announce: Effect[] =
    mac === undefined
      ? []
      : [
          {
            effect: "announce",
            netns,
            link: ifname,
            mac,
            addresses: endpoint.addresses.map((one) => addressPart(one)),
          },
        ];
  return [
    { object: link, effectsWhenGone: endpoint.addresses.flatMap(forgetFlowsOf) },
    ...(answer.ipv6Available ? ipv6Sysctls(netns, ifname, network.ipv6, mtu) : []).map((object) => ({
      object,
    })),
    {
      object: {
        kind: "port",
        netns: hostNetns,
        link: name,
        master: answer.bridge,
        // With br_netfilter, a packet that a sandbox sends to its own published port leaves by the bridge port on which
        // it arrived.
        hairpin: publishes,
        isolated: !options.icc,
      },
    },
    ...endpoint.addresses.map((address) => ({ object: addressOn(netns, ifname, address) })),
    { object: { kind: "up", netns: hostNetns, link: name } },
    // This link comes up last, so the endpoint's addresses answer only now.
    { object: { kind: "up", netns, link: ifname }, effects: announce },
  ];
}

/**
 * Returns the effects that delete the conntrack entries of an address. Otherwise packets of old connections would reach
 * the next sandbox with this address. The second effect deletes the connections that the sandbox itself opened: the
 * other side could keep these alive for as long as it sends answers.
 */
function forgetFlowsOf(address: InterfaceAddress): Effect[] {
  const own = addressPart(address);
  const flows = { effect: "delete-flows", netns: hostNetns, family: familyOf(own) } as const;
  return [
    { ...flows, replySource: own },
    { ...flows, originalSource: own },
  ];
}

function addressOn(netns: NetnsRef, link: string, address: InterfaceAddress): KernelObject {
  return { kind: "address", netns, link, address };
}
