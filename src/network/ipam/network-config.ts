import { z } from "zod";
import {
  contains as containsAddress,
  containsPrefix,
  type Family,
  familyOf,
  type IpAddress,
  isLinkLocal,
  lengthOf,
  networkOf,
  overlaps,
  type Prefix,
  parseAddress,
  parseInterfaceAddress,
  unlessError,
  WeftError,
} from "../../core/index.ts";
import { mapOf, recordOf } from "../../core/store/index.ts";

/** Auxiliary address names that override the default gateway used by sandboxes, as in Docker. */
export const defaultGatewayName = { 4: "DefaultGatewayIPv4", 6: "DefaultGatewayIPv6" } as const;

/** User-supplied configuration for one subnet, equivalent to an entry in Docker's `IPAM.Config`. */
export const SubnetConfig = recordOf({
  /**
   * A subnet in CIDR notation. `0.0.0.0/24` requests any subnet of that size; `0.0.0.0/0`, `::/0` or no value
   * requests any subnet.
   */
  subnet: z.string().optional(),
  /** The range within the subnet to allocate addresses from, in CIDR notation. */
  ipRange: z.string().optional(),
  /** An address in the subnet, or the link-local address of an IPv6 router. */
  gateway: z.string().optional(),
  /** Named addresses already in use by other machines. They are never assigned to endpoints. */
  auxAddresses: mapOf(z.string()).optional(),
});
export type SubnetConfig = z.infer<typeof SubnetConfig>;

/** A network's user-supplied IPAM configuration. */
export interface NetworkIpamConfig {
  readonly enableIpv4: boolean;
  readonly enableIpv6: boolean;
  /**
   * Each subnet must belong to an enabled address family. If an enabled family has no subnet, the driver
   * picks one.
   */
  readonly subnets: readonly SubnetConfig[];
}

/** Validated configuration for one pool. */
export interface PoolConfig {
  readonly family: Family;
  /** Undefined when the driver chooses the subnet. */
  readonly subnet: Prefix | undefined;
  readonly ipRange: Prefix | undefined;
  readonly gateway: IpAddress | undefined;
  readonly auxAddresses: Readonly<Record<string, IpAddress>>;
}

/**
 * Validates a network's IPAM configuration and returns the pools to request: IPv4 first, and at least one per
 * enabled family. Throws INVALID_IPAM_CONFIG listing every problem, one per line.
 */
export function parseNetworkConfig(config: NetworkIpamConfig): readonly PoolConfig[] {
  const problems: string[] = [];
  const families = [...(config.enableIpv4 ? [4 as const] : []), ...(config.enableIpv6 ? [6 as const] : [])];
  const pools: PoolConfig[] = [];
  for (const entry of config.subnets) {
    const pool = parseSubnet(entry, families, problems);
    if (pool !== undefined) pools.push(pool);
  }
  checkOverlaps(pools, problems);
  if (problems.length > 0) {
    throw new WeftError("INVALID_IPAM_CONFIG", ["invalid network config:", ...problems].join("\n"), {
      details: { problems },
    });
  }
  return families.flatMap((family) => {
    const own = pools.filter((pool) => pool.family === family);
    return own.length > 0 ? own : [anyPool(family)];
  });
}

function anyPool(family: Family): PoolConfig {
  return { family, subnet: undefined, ipRange: undefined, gateway: undefined, auxAddresses: {} };
}

/**
 * Parses one subnet, appending errors to `problems`. Returns undefined if the subnet is missing or unusable.
 */
function parseSubnet(
  entry: SubnetConfig,
  families: readonly Family[],
  problems: string[],
): PoolConfig | undefined {
  const { subnet: text = "", ipRange = "", gateway = "", auxAddresses = {} } = entry;
  if (text === "") {
    if (ipRange !== "" || gateway !== "") {
      problems.push("every ip-range or gateway must have a corresponding subnet");
    }
    for (const address of Object.values(auxAddresses)) {
      problems.push(`no matching subnet for aux-address ${address}`);
    }
    return undefined;
  }
  const subnet = readPrefix(text);
  if (subnet === undefined) {
    problems.push(`invalid subnet ${text}: invalid CIDR block notation`);
    return undefined;
  }
  const family = familyOf(subnet.prefix);
  if (!families.includes(family)) {
    problems.push(
      `invalid subnet ${text}: IPv${family} is not enabled for this network. Use --ipv${family} (EnableIPv${family} in the API)`,
    );
    return undefined;
  }
  if (!subnet.canonical) problems.push(`invalid subnet ${text}: it should be ${subnet.prefix}`);
  const hasAddresses = ipRange !== "" || gateway !== "" || Object.keys(auxAddresses).length > 0;
  if (lengthOf(subnet.prefix) === 0) {
    if (hasAddresses)
      problems.push(
        `invalid subnet ${text}: a /0 selects any free subnet. Specify the subnet that contains the gateway, ip-range and aux-address`,
      );
    return anyPool(family);
  }
  return {
    family,
    subnet: subnet.prefix,
    ipRange: parseIpRange(ipRange, subnet.prefix, problems),
    gateway: parseRouter(gateway, subnet.prefix, `gateway ${gateway}`, problems),
    auxAddresses: parseAuxAddresses(auxAddresses, subnet.prefix, problems),
  };
}

function parseIpRange(text: string, subnet: Prefix, problems: string[]): Prefix | undefined {
  if (text === "") return undefined;
  const range = readPrefix(text);
  const problem = (reason: string) => problems.push(`invalid ip-range ${text}: ${reason}`);
  if (range === undefined) problem("invalid CIDR block notation");
  else if (familyOf(range.prefix) !== familyOf(subnet)) {
    problem(`parent subnet is an IPv${familyOf(subnet)} block`);
  } else {
    if (lengthOf(range.prefix) < lengthOf(subnet)) {
      problem(`CIDR block is bigger than its parent subnet ${subnet}`);
    }
    if (!range.canonical) problem(`it should be ${range.prefix}`);
    if (!overlaps(subnet, range.prefix)) problem(`parent subnet ${subnet} doesn't contain ip-range`);
    if (containsPrefix(subnet, range.prefix)) return range.prefix;
  }
  return undefined;
}

function parseAuxAddresses(
  entries: Readonly<Record<string, string>>,
  subnet: Prefix,
  problems: string[],
): Readonly<Record<string, IpAddress>> {
  const addresses: [string, IpAddress][] = [];
  for (const [name, text] of Object.entries(entries)) {
    const parse = name === defaultGatewayName[6] ? parseRouter : parseInSubnet;
    const address = parse(text, subnet, `auxiliary address ${name}`, problems);
    if (address !== undefined) addresses.push([name, address]);
    else if (text === "") problems.push(`invalid auxiliary address ${name}: invalid address`);
  }
  // Use Object.fromEntries because plain assignment can't create a key named __proto__.
  return Object.fromEntries(addresses);
}

/** Parses a gateway address. IPv6 link-local is allowed, since many routers advertise nothing else. */
function parseRouter(text: string, subnet: Prefix, what: string, problems: string[]): IpAddress | undefined {
  const address = readAddress(text);
  const isRouter = address !== undefined && familyOf(address) === 6 && isLinkLocal(address);
  return isRouter && familyOf(subnet) === 6 ? address : parseInSubnet(text, subnet, what, problems);
}

function parseInSubnet(
  text: string,
  subnet: Prefix,
  what: string,
  problems: string[],
): IpAddress | undefined {
  if (text === "") return undefined;
  const address = readAddress(text);
  if (address === undefined) problems.push(`invalid ${what}: invalid address`);
  else if (familyOf(address) !== familyOf(subnet)) {
    problems.push(`invalid ${what}: parent subnet is an IPv${familyOf(subnet)} block`);
  } else if (!containsAddress(subnet, address)) {
    problems.push(`invalid ${what}: parent subnet ${subnet} doesn't contain this address`);
  }
  return address;
}

function checkOverlaps(pools: readonly PoolConfig[], problems: string[]): void {
  const subnets = pools.flatMap(({ subnet }) => (subnet === undefined || isSizeOnly(subnet) ? [] : [subnet]));
  const clash = subnets.some((subnet, i) => subnets.slice(i + 1).some((other) => overlaps(subnet, other)));
  if (clash) problems.push("multiple overlapping subnet configuration is not supported");
}

/** Whether `subnet` is a size-only request like `0.0.0.0/24`. Each such request gets its own subnet. */
export function isSizeOnly(subnet: Prefix): boolean {
  return lengthOf(subnet) > 0 && (subnet.startsWith("0.0.0.0/") || subnet.startsWith("::/"));
}

function readPrefix(text: string): { prefix: Prefix; canonical: boolean } | undefined {
  const address = unlessError("INVALID_PREFIX", () => parseInterfaceAddress(text));
  if (address === undefined) return undefined;
  const prefix = networkOf(address);
  return { prefix, canonical: prefix === String(address) };
}

function readAddress(text: string): IpAddress | undefined {
  return unlessError("INVALID_ADDRESS", () => parseAddress(text));
}
