import {
  addressPart,
  type Family,
  familyOf,
  type InterfaceAddress,
  type IpAddress,
} from "../../core/index.ts";
import type { KernelObject } from "../../kernel/index.ts";
import type { DriverNetwork, DriverPool } from "../contract.ts";
import { element, protocolOf } from "./table.ts";

/**
 * How one family of a bridge network reaches the outside. The modes are Docker's: gwMode in moby's
 * daemon/libnetwork/drivers/bridge/bridge_linux.go.
 *
 * - `nat`: packets leave with the host's address, and published ports of the host are redirected. Nothing else comes
 *   in.
 * - `nat-unprotected`: the same, but sandboxes can also be reached at their own addresses.
 * - `routed`: addresses are not rewritten. Published ports are open at the sandbox's own address.
 * - `isolated`: the bridge itself has no address. Only for internal networks.
 */
export type GatewayMode = (typeof gatewayModes)[number];

/** All values of {@link GatewayMode}. */
export const gatewayModes = ["nat", "nat-unprotected", "routed", "isolated"] as const;

/** Returns true if the mode uses NAT. */
export function translates(mode: GatewayMode): boolean {
  return mode === "nat" || mode === "nat-unprotected";
}

/** The options of a network that decide about its rules on the host. */
export interface HostRuleOptions {
  /** Whether sandboxes of the network may talk to each other (inter-container communication). */
  readonly icc: boolean;
  /** Whether packets to the outside get the host's address. */
  readonly masquerade: boolean;
  /** The host's address for published ports that name none. Default: all addresses of the host. */
  readonly hostBindingIpv4: IpAddress | undefined;
  readonly gatewayMode: Readonly<Record<Family, GatewayMode>>;
  /** Interfaces of the host from which published ports can be reached at the sandboxes' own addresses. */
  readonly trustedInterfaces: readonly string[];
  /** The host's address for packets to the outside. Default: the address of the interface by which a packet leaves. */
  readonly hostAddress: Readonly<Record<Family, IpAddress | undefined>>;
}

/**
 * The bridge of a network. `addresses` are the bridge's own. `hasUplink` is true if the bridge has a port to the
 * underlay.
 */
export interface NetworkBridge {
  readonly bridge: string;
  readonly addresses: readonly InterfaceAddress[];
  readonly hasUplink: boolean;
}

/** Returns the elements that a network adds to the sets of the host's nftables table. */
export function networkElements(
  network: DriverNetwork,
  options: HostRuleOptions,
  { bridge, addresses, hasUplink }: NetworkBridge,
): KernelObject[] {
  const elements = [element("ifs", [bridge])];
  if (options.icc) elements.push(element("icc", [bridge, bridge]));
  if (network.internal) elements.push(element("internal", [bridge]));
  for (const { family, pool } of network.pools) elements.push(element(poolSets[family].own, [bridge, pool]));
  // Machines on the underlay may use the bridge's addresses, like any other address of the host.
  if (hasUplink) elements.push(element("uplinked", [bridge]), element("segment", [bridge, bridge]));
  for (const address of hasUplink ? [] : addresses) {
    const host = addressPart(address);
    elements.push(element(poolSets[familyOf(host)].bridges, [host]));
  }
  if (network.internal) return elements;
  return [...elements, ...network.pools.flatMap((pool) => wayOutElements(pool, options, bridge))];
}

/** Returns the elements for one family of a network with a way out. */
function wayOutElements(
  { family, pool }: DriverPool,
  options: HostRuleOptions,
  bridge: string,
): KernelObject[] {
  const names = poolSets[family];
  const mode = options.gatewayMode[family];
  const elements: KernelObject[] = [element(names.pools, [pool])];
  if (mode === "nat-unprotected") elements.push(element("unprotected", [bridge, protocolOf[family]]));
  if (mode === "routed") elements.push(element("routed", [bridge, protocolOf[family]]));
  if (!translates(mode) || !options.masquerade) return elements;
  const source = options.hostAddress[family];
  elements.push(
    source === undefined ? element(names.masq, [pool]) : element(names.snat, [pool], { data: [source] }),
  );
  return elements;
}

const poolSets = {
  4: { own: "own4", pools: "pools4", bridges: "bridges4", masq: "masq4", snat: "snat4" },
  6: { own: "own6", pools: "pools6", bridges: "bridges6", masq: "masq6", snat: "snat6" },
} as const;
