import { WeftError } from "../../../core/index.ts";
import type { IpvlanSpec, MacvlanSpec } from "../../../linux/kernel/index.ts";
import type { DriverNetwork } from "../contract.ts";
import { interfacePrefixOption, mtuOption, rejectUnknownOptions } from "../options.ts";
import type { ParentUse } from "./parent.ts";

/** Options shared by macvlan and ipvlan networks, with the same names as in Docker. */
const parentOption = {
  parent: "parent",
  mtu: "com.docker.network.driver.mtu",
  interfacePrefix: "com.docker.network.container_iface_prefix",
} as const;

export interface ParentOptions {
  /** The parent interface name as the user gave it. If unset, the network is internal. */
  readonly parent: string | undefined;
  /** Defaults to the parent's MTU. */
  readonly mtu: number | undefined;
  /** The prefix of interface names in sandboxes. */
  readonly interfacePrefix: string;
}

/** How a network's endpoints attach to the parent, derived from the driver-specific options. */
export interface EndpointKind {
  readonly use: ParentUse;
  /** Returns the link spec for an endpoint on `parent`. */
  readonly spec: (parent: string) => MacvlanSpec | IpvlanSpec;
  /** True if endpoints have their own MAC addresses instead of sharing the parent's. */
  readonly ownMac: boolean;
  /** True if endpoints use ARP and NDP on the segment, false if the parent routes to them. */
  readonly layer2: boolean;
  /** Maximum number of endpoints. Unlimited by default. */
  readonly limit?: number | undefined;
}

/**
 * Parses the options common to macvlan and ipvlan. `own` lists the driver-specific option names to allow.
 * Throws UNKNOWN_OPTION or INVALID_OPTION.
 */
export function parseParentOptions(
  driver: string,
  { options, ipv4, ipv6 }: Pick<DriverNetwork, "options" | "ipv4" | "ipv6">,
  own: readonly string[],
): ParentOptions {
  rejectUnknownOptions(driver, options, [...Object.values(parentOption), ...own]);
  if (!ipv4 && !ipv6) throw new WeftError("INVALID_OPTION", "IPv4 or IPv6 must be enabled");
  const parent = options[parentOption.parent] ?? "";
  return {
    parent: parent === "" ? undefined : parent,
    mtu: mtuOption(options, parentOption.mtu, ipv6),
    interfacePrefix: interfacePrefixOption(options, parentOption.interfacePrefix),
  };
}
