import { isIpv4, leastMtu, WeftError } from "../../core/index.ts";
import { bridgeOption, parseBridgeOptions } from "../bridge/options.ts";
import type { DriverNetwork, DriverOptions } from "../contract.ts";
import { probeVni } from "../firewall/overlay-guard.ts";
import { booleanOption, mtuOption, refuseUnknownOptions } from "../options.ts";
import type { OverlayNode } from "./facts.ts";

/** Overlay-specific options. All except `lan` have the same names in Docker. */
const ownOption = {
  /** The network's VNI, allocated by the cluster manager. */
  vni: "com.docker.network.driver.overlay.vxlanid_list",
  encrypted: "encrypted",
  lan: "lan",
} as const;

/**
 * Overlay network option names. Excludes bridge options that are specific to one host, such as a host
 * address, or that would require external clients to know which host a sandbox runs on.
 */
export const overlayOption = {
  ...ownOption,
  /** The underlay MTU. As in Docker, sandboxes get this value minus the encapsulation overhead. */
  mtu: bridgeOption.mtu,
  icc: bridgeOption.icc,
  hostBindingIpv4: bridgeOption.hostBindingIpv4,
  interfacePrefix: bridgeOption.interfacePrefix,
  allowOverlap: bridgeOption.allowOverlap,
} as const;

/** The host address and MTU that overlay options are validated against. */
type Underlay = Pick<OverlayNode, "vtep" | "mtu">;

/** Validates overlay options against `node`'s underlay. Throws UNKNOWN_OPTION or INVALID_OPTION. */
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

/** Whether traffic between hosts is encrypted. Throws INVALID_OPTION. */
export function isEncrypted({ options }: Pick<DriverNetwork, "options">): boolean {
  return booleanOption(options, overlayOption.encrypted, false);
}

/** Whether broadcast, multicast and unknown unicast frames reach other hosts. Throws INVALID_OPTION. */
export function isLan({ options }: Pick<DriverNetwork, "options">): boolean {
  return booleanOption(options, overlayOption.lan, false);
}

/** Whether ICC is off, so sandboxes can reach only hosts and published ports. Throws INVALID_OPTION. */
export function isClosed({ options }: Pick<DriverNetwork, "options">): boolean {
  return !booleanOption(options, overlayOption.icc, true);
}

/**
 * Returns the network's VNI. 0 is reserved for the links that keep the tunnel ports bound, and the highest
 * VNI for probes. Throws INVALID_OPTION.
 */
export function vniOf(options: DriverOptions): number {
  const text = options[overlayOption.vni] ?? "";
  const vni = /^[0-9]{1,8}$/.test(text) ? Number(text) : -1;
  if (vni > 0 && vni < probeVni) return vni;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${overlayOption.vni} ${JSON.stringify(text)}: it should be one number from 1 to ${probeVni - 1}`,
  );
}

/** VXLAN overhead after the outer IP header: the UDP, VXLAN and inner Ethernet headers. */
const vxlanBytes = 8 + 8 + 14;

/**
 * ESP overhead in transport mode with AES-GCM (RFC 4303 §2, RFC 4106): a header (SPI, sequence number, IV), a
 * trailer (pad length, next header), and the integrity check value.
 */
const espBytes = { before: 8 + 8, after: 2, check: 16 } as const;

/** Returns the largest UDP packet that fits in an ESP packet of `bytes`, given 4-byte padding. */
function withoutEsp(bytes: number): number {
  const filled = bytes - espBytes.before - espBytes.check;
  return filled - (filled % 4) - espBytes.after;
}

/**
 * Returns the network's MTU, clamped to the minimum for its IP version even if the underlay can't carry that.
 * See {@link checkOverlayMtu}.
 */
export function overlayMtu(network: Pick<DriverNetwork, "options" | "ipv6">, node: Underlay): number {
  const { fitting, least } = sizesOf(network, node);
  return Math.max(fitting, least);
}

/** Returns an error message if the underlay MTU is too small for the network. */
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

/** Returns the underlay MTU, the MTU left after encapsulation, and the network's minimum MTU. */
function sizesOf(network: Pick<DriverNetwork, "options" | "ipv6">, node: Underlay) {
  const { options, ipv6 } = network;
  const between = Math.min(mtuOption(options, overlayOption.mtu, ipv6) ?? node.mtu, node.mtu);
  const udpBytes = between - (isIpv4(node.vtep) ? 20 : 40);
  const fitting = (isEncrypted(network) ? withoutEsp(udpBytes) : udpBytes) - vxlanBytes;
  return { between, fitting, least: ipv6 ? leastMtu.ipv6 : leastMtu.ipv4 };
}

/** Translates overlay options into options for the network's local bridge. Throws INVALID_OPTION. */
export function asBridgeOptions(
  network: Pick<DriverNetwork, "options" | "ipv6">,
  node: Underlay,
): DriverOptions {
  // Drop the ICC option too, because bridge port isolation doesn't extend across hosts.
  const own: readonly string[] = [...Object.values(ownOption), overlayOption.icc];
  const shared = Object.entries(network.options).filter(([name]) => !own.includes(name));
  return { ...Object.fromEntries(shared), [bridgeOption.mtu]: String(overlayMtu(network, node)) };
}
