import { isIpv4, leastMtu, WeftError } from "../../core/index.ts";
import { bridgeOption, parseBridgeOptions } from "../bridge/options.ts";
import type { DriverNetwork, DriverOptions } from "../contract.ts";
import { probeVni } from "../firewall/overlay-guard.ts";
import { booleanOption, mtuOption, refuseUnknownOptions } from "../options.ts";
import type { OverlayNode } from "./facts.ts";

/** The options that only overlay networks have. Docker has all but `lan`, under the same names. */
const ownOption = {
  /** The network's VNI. The cluster's manager chooses it. */
  vni: "com.docker.network.driver.overlay.vxlanid_list",
  encrypted: "encrypted",
  lan: "lan",
} as const;

/**
 * The names of the options of an overlay network. Those of a bridge network are missing that suit only one host, such as
 * an address of the host, or for which the outside would have to know on which host a sandbox is.
 */
export const overlayOption = {
  ...ownOption,
  /** The MTU between the hosts. As in Docker, the sandboxes get less, because each packet travels in another one. */
  mtu: bridgeOption.mtu,
  icc: bridgeOption.icc,
  hostBindingIpv4: bridgeOption.hostBindingIpv4,
  interfacePrefix: bridgeOption.interfacePrefix,
  allowOverlap: bridgeOption.allowOverlap,
} as const;

/** What the options of an overlay network have to fit: the address and the MTU of a host. */
type Underlay = Pick<OverlayNode, "vtep" | "mtu">;

/** Checks the options of an overlay network between hosts like `node`. Throws UNKNOWN_OPTION and INVALID_OPTION. */
export function checkOverlayOptions(
  network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6" | "internal">,
  node: Underlay,
): void {
  const { options } = network;
  refuseUnknownOptions("overlay", options, Object.values(overlayOption));
  vniOf(options);
  const [isApart, floods] = [isClosed(network), isLan(network)];
  if (isApart && floods)
    throw new WeftError(
      "INVALID_OPTION",
      `conflicting options: with ${overlayOption.icc}=false, no frame reaches another container, so ${overlayOption.lan} has no effect: leave one of them out`,
    );
  parseBridgeOptions({ ...network, options: asBridgeOptions(network, node) });
}

/** Whether the packets between the hosts are encrypted. Throws INVALID_OPTION. */
export function isEncrypted({ options }: Pick<DriverNetwork, "options">): boolean {
  return booleanOption(options, overlayOption.encrypted, false);
}

/** Whether broadcasts, multicasts and frames to unknown addresses reach the other hosts. Throws INVALID_OPTION. */
export function isLan({ options }: Pick<DriverNetwork, "options">): boolean {
  return booleanOption(options, overlayOption.lan, false);
}

/** Whether the sandboxes may talk only to hosts and to published ports, not to each other. Throws INVALID_OPTION. */
export function isClosed({ options }: Pick<DriverNetwork, "options">): boolean {
  return !booleanOption(options, overlayOption.icc, true);
}

/** Returns the network's VXLAN identifier. 0 belongs to the links that hold the tunnels' ports, and the last to probes. Throws INVALID_OPTION. */
export function vniOf(options: DriverOptions): number {
  const text = options[overlayOption.vni] ?? "";
  const vni = /^[0-9]{1,8}$/.test(text) ? Number(text) : -1;
  if (vni > 0 && vni < probeVni) return vni;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${overlayOption.vni} ${JSON.stringify(text)}: it should be one number from 1 to ${probeVni - 1}`,
  );
}

/** The size of the headers around each packet, after the IP header: UDP, VXLAN and the packet's own Ethernet header. */
const vxlanBytes = 8 + 8 + 14;

/**
 * What ESP adds to a packet in transport mode with AES-GCM (RFC 4303 §2, RFC 4106): SPI, sequence number and IV before the
 * data, the length of the padding and the next header after it, and the check value.
 */
const espBytes = { before: 8 + 8, after: 2, check: 16 } as const;

/** Returns the size of the largest UDP packet whose ESP packet is not larger than `bytes`. ESP fills up to 4 bytes. */
function withoutEsp(bytes: number): number {
  const filled = bytes - espBytes.before - espBytes.check;
  return filled - (filled % 4) - espBytes.after;
}

/**
 * Returns the network's MTU in bytes. It never falls below the least one for the network's kind of addresses. The way between
 * the hosts may have become too narrow even for that: see {@link checkOverlayMtu}.
 */
export function overlayMtu(network: Pick<DriverNetwork, "options" | "ipv6">, node: Underlay): number {
  const { fitting, least } = sizesOf(network, node);
  return Math.max(fitting, least);
}

/** Returns why the MTU between the hosts is too small for the network, or undefined if it is large enough. */
export function mtuProblem(
  network: Pick<DriverNetwork, "options" | "ipv6">,
  node: Underlay,
): string | undefined {
  const { between, fitting, least } = sizesOf(network, node);
  if (fitting >= least) return undefined;
  const needs = `needs an MTU of at least ${between + least - fitting} between the hosts, not ${between}`;
  return network.ipv6
    ? `an overlay network with IPv6 ${needs}: raise the MTU, or use a network without IPv6`
    : `an overlay network ${needs}`;
}

/** Throws INVALID_OPTION if the network has an {@link mtuProblem}. */
export function checkOverlayMtu(network: Pick<DriverNetwork, "options" | "ipv6">, node: Underlay): void {
  const problem = mtuProblem(network, node);
  if (problem !== undefined) throw new WeftError("INVALID_OPTION", problem);
}

/** Returns the MTU between the hosts, what of it is left for the network's packets, and what they need. All in bytes. */
function sizesOf(network: Pick<DriverNetwork, "options" | "ipv6">, node: Underlay) {
  const { options, ipv6 } = network;
  const between = Math.min(mtuOption(options, overlayOption.mtu, ipv6) ?? node.mtu, node.mtu);
  const udpBytes = between - (isIpv4(node.vtep) ? 20 : 40);
  const fitting = (isEncrypted(network) ? withoutEsp(udpBytes) : udpBytes) - vxlanBytes;
  return { between, fitting, least: ipv6 ? leastMtu.ipv6 : leastMtu.ipv4 };
}

/** Returns the options of the bridge network that an overlay network is on this host. Throws INVALID_OPTION. */
export function asBridgeOptions(
  network: Pick<DriverNetwork, "options" | "ipv6">,
  node: Underlay,
): DriverOptions {
  // The bridge's own way to keep sandboxes apart ends at this host.
  const own: readonly string[] = [...Object.values(ownOption), overlayOption.icc];
  const shared = Object.entries(network.options).filter(([name]) => !own.includes(name));
  return { ...Object.fromEntries(shared), [bridgeOption.mtu]: String(overlayMtu(network, node)) };
}
