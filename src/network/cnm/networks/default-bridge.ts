import {
  addressPart,
  type Family,
  familyOf,
  isWeftError,
  parseAddress,
  parseInterfaceAddress,
  networkOf as prefixAround,
  WeftError,
} from "../../../core/index.ts";
import { bridgeOption } from "../../drivers/index.ts";
import { defaultGatewayName, type SubnetConfig } from "../../ipam/index.ts";
import type { BridgeSettings } from "../records/records.ts";
import type { NetworkOptions } from "./network-options.ts";

/**
 * Settings for the default `bridge` network. The names match Docker's daemon.json
 * (https://docs.docker.com/reference/cli/dockerd/#daemon-configuration-file).
 */
export interface DefaultBridge {
  /** The name of the bridge interface. Default: weft0. */
  readonly bridge?: string;
  /** The bridge's addresses in CIDR notation, such as 10.5.0.1/24. */
  readonly bip?: string;
  readonly bip6?: string;
  /** The range to allocate sandbox addresses from. Also sets the subnet if `bip` or `bip6` is unset. */
  readonly "fixed-cidr"?: string;
  readonly "fixed-cidr-v6"?: string;
  /** Default gateways for sandboxes. Default: the bridge's addresses. */
  readonly "default-gateway"?: string;
  readonly "default-gateway-v6"?: string;
  /** Enables IPv6. Default: false. */
  readonly ipv6?: boolean;
  /** MTU in bytes. Default: the uplink's MTU, up to 1500. */
  readonly mtu?: number;
  /** The host address to bind published ports to. Default: all addresses. */
  readonly ip?: string;
  /** Whether sandboxes can reach each other. Default: true. */
  readonly icc?: boolean;
  /** Whether to masquerade outbound traffic behind the host's address. Default: true. */
  readonly "ip-masq"?: boolean;
}

const defaultInterface = "weft0";

const defaults: BridgeSettings = {
  bridge: defaultInterface,
  ipv6: false,
  mtu: 0,
  icc: true,
  "ip-masq": true,
};

/** Normalizes settings for comparison by dropping defaults and sorting the keys. */
export function settingsOf(bridge: DefaultBridge): BridgeSettings {
  const given = Object.entries(bridge).filter(
    ([name, value]) => value !== undefined && value !== defaults[name],
  );
  return Object.fromEntries(given.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Describes each changed setting, such as `mtu (1400, was 1500)`. */
export function changedSettings(previous: BridgeSettings, wanted: BridgeSettings): readonly string[] {
  const format = (settings: BridgeSettings, name: string) => {
    const value = settings[name] ?? defaults[name] ?? 0;
    return value === 0 ? "not set" : value;
  };
  const names = [...new Set([...Object.keys(previous), ...Object.keys(wanted)])].sort();
  return names
    .filter((name) => previous[name] !== wanted[name])
    .map((name) => `${name} (${format(wanted, name)}, was ${format(previous, name)})`);
}

/** Converts bridge settings to network options. Throws INVALID_OPTION for an invalid setting. */
export function defaultBridgeOptions(bridge: DefaultBridge): NetworkOptions {
  const { ipv6 = false, mtu = 0, icc = true, ip } = bridge;
  const options: Record<string, string> = {
    [bridgeOption.defaultBridge]: "true",
    [bridgeOption.name]: bridge.bridge ?? defaultInterface,
    [bridgeOption.icc]: String(icc),
    [bridgeOption.masquerade]: String(bridge["ip-masq"] ?? true),
  };
  if (mtu !== 0) options[bridgeOption.mtu] = String(mtu);
  if (ip !== undefined) options[bridgeOption.hostBindingIpv4] = ip;
  const ipv4Subnet = subnetOf(bridge, 4);
  const ipv6Subnet = subnetOf(bridge, 6);
  if (ipv6Subnet !== undefined && !ipv6)
    throw new WeftError(
      "INVALID_OPTION",
      "bip6, fixed-cidr-v6 and default-gateway-v6 require ipv6 to be true",
    );
  return { options, ipv6, ipam: { subnets: [ipv4Subnet, ipv6Subnet].filter((one) => one !== undefined) } };
}

const settingNames = {
  4: { address: "bip", range: "fixed-cidr", gateway: "default-gateway" },
  6: { address: "bip6", range: "fixed-cidr-v6", gateway: "default-gateway-v6" },
} as const;

const examples = {
  4: { address: "10.5.0.1/24", range: "10.5.0.0/24", gateway: "10.5.0.1" },
  6: { address: "fd05::1/64", range: "fd05::/64", gateway: "fd05::1" },
} as const;

/** Returns the subnet config for one address family, or undefined to let IPAM choose. */
function subnetOf(bridge: DefaultBridge, family: Family): SubnetConfig | undefined {
  const names = settingNames[family];
  const setting = <T extends string>(which: "address" | "range" | "gateway", parse: (text: string) => T) =>
    read(bridge[names[which]], names[which], family, parse, examples[family][which]);
  const address = setting("address", parseInterfaceAddress);
  const range = setting("range", (text) => prefixAround(parseInterfaceAddress(text)));
  const gateway = setting("gateway", parseAddress);
  const subnet = address === undefined ? range : prefixAround(address);
  if (subnet === undefined) {
    if (gateway === undefined) return undefined;
    const message = `invalid ${names.gateway} ${gateway}: set ${names.address} or ${names.range} to the subnet that contains it`;
    throw new WeftError("INVALID_OPTION", message);
  }
  return {
    subnet,
    ...(range === undefined || range === subnet ? {} : { ipRange: range }),
    ...(address === undefined ? {} : { gateway: addressPart(address) }),
    ...(gateway === undefined ? {} : { auxAddresses: { [defaultGatewayName[family]]: gateway } }),
  };
}

function read<T extends string>(
  text: string | undefined,
  name: string,
  family: Family,
  parse: (text: string) => T,
  example: string,
): T | undefined {
  if (text === undefined) return undefined;
  try {
    const value = parse(text);
    if (familyOf(value) === family) return value;
  } catch (error) {
    if (!isWeftError(error)) throw error;
  }
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${name} ${JSON.stringify(text)}: must be IPv${family}, such as ${example}`,
  );
}
