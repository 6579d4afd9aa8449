import {
  addressPart,
  type Family,
  familyOf,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  isLinkLocal,
  isWeftError,
  parseAddress,
  parseIpv4,
  parseIpv6,
  parseMac,
  WeftError,
} from "../../../core/index.ts";
import type { Driver } from "../../drivers/index.ts";
import { type CnmContext, throwIfAborted } from "../context/context.ts";
import { endpointOption, interfaceSysctls } from "../plans/sysctl-options.ts";
import { driverOf } from "../plans/view.ts";
import { attachmentsOf, endpointsUsing } from "../records/lookups.ts";
import { checkInterfaceName, checkName } from "../records/names.ts";
import type { EndpointRecord, Handover, NetworkRecord, SandboxRecord } from "../records/records.ts";
import type { ReadonlyTables } from "../records/tables.ts";
import { inUse } from "./allocate-address.ts";

/** Options for creating an endpoint. */
export interface EndpointOptions {
  /** Default: a random ID. */
  readonly id?: Id;
  /** A static IPv4 address. Default: allocated by IPAM. */
  readonly ipv4Address?: string;
  readonly ipv6Address?: string;
  /** Assign only the explicitly requested addresses, and don't allocate one for other families. @internal */
  readonly onlyStaticAddresses?: boolean;
  /** Addresses to allocate only as a last resort, because they will be requested as static IPs. @internal */
  readonly avoidedAddresses?: readonly IpAddress[];
  /** Default: a random MAC address. */
  readonly macAddress?: string;
  /** Additional link-local addresses, in 169.254.0.0/16 or fe80::/64. */
  readonly linkLocalAddresses?: readonly string[];
  /** Additional DNS names for the endpoint on this network. */
  readonly aliases?: readonly string[];
  /** Endpoint options keyed by full name, such as `com.docker.network.endpoint.ifname`. */
  readonly options?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** Options for joining an endpoint to a sandbox. */
export interface JoinOptions {
  /** The endpoint with the highest priority provides the sandbox's default gateway. Default: 0. */
  readonly priority?: number;
  /** The interface name inside the sandbox. Default: the driver's prefix plus a number, such as eth0. */
  readonly interfaceName?: string;
  /**
   * Maps aliases to container names, like `docker run --link`. The aliases are visible only to this sandbox,
   * and the target container need not exist yet.
   */
  readonly links?: Readonly<Record<string, string>>;
  /** Hands the interface to a container engine. Set if and only if the sandbox has `handover`. @internal */
  readonly handover?: Handover;
  readonly signal?: AbortSignal;
}

/**
 * Validates endpoint options without allocating anything. Throws INVALID_NAME, INVALID_OPTION,
 * INVALID_ADDRESS, INVALID_MAC, UNKNOWN_OPTION, NETWORK_CONFIG or ADDRESS_IN_USE.
 */
export function checkEndpoint(
  context: CnmContext,
  network: NetworkRecord,
  name: string,
  options: EndpointOptions,
) {
  checkName("endpoint", name);
  for (const alias of options.aliases ?? []) checkName("alias", alias);
  if (network.predefined === true) checkPredefinedOptions(options);
  rejectConfigOnly(network);
  checkEndpointOptions(driverOf(context, network.driver), options.options ?? {});
  return {
    linkLocal: linkLocalAddresses(context.tables, network, options.linkLocalAddresses ?? []),
    wanted: wantedAddresses(network, options),
    macAddress: options.macAddress === undefined ? undefined : parseMac(options.macAddress),
  };
}

/** Throws NETWORK_CONFIG if the network is config-only. */
export function rejectConfigOnly({ configOnly }: NetworkRecord): void {
  if (configOnly)
    throw new WeftError("NETWORK_CONFIG", "cannot create endpoint on configuration-only network");
}

/** Rejects options that Docker supports only on user-defined networks. Throws INVALID_OPTION. */
function checkPredefinedOptions({ ipv4Address, ipv6Address, aliases = [] }: EndpointOptions): void {
  if (ipv4Address !== undefined || ipv6Address !== undefined)
    throw new WeftError(
      "INVALID_OPTION",
      "user-specified IP address is supported on user-defined networks only",
    );
  if (aliases.length > 0)
    throw new WeftError(
      "INVALID_OPTION",
      "network-scoped aliases are only supported for user-defined networks",
    );
}

/**
 * Returns the address families to allocate for an endpoint, each with the requested static IP, if any. Throws
 * INVALID_ADDRESS or INVALID_IPAM_CONFIG.
 */
function wantedAddresses(network: NetworkRecord, options: EndpointOptions) {
  const wanted: [Family, IpAddress | undefined][] = [];
  const invalid = (family: Family, address: string) => {
    throw new WeftError(
      "INVALID_IPAM_CONFIG",
      `invalid address ${address}: IPv${family} is not enabled on network ${network.name}`,
    );
  };
  const { ipv4Address, ipv6Address } = options;
  if (network.ipv4) wanted.push([4, ipv4Address === undefined ? undefined : parseIpv4(ipv4Address)]);
  else if (ipv4Address !== undefined) invalid(4, ipv4Address);
  if (network.ipv6) wanted.push([6, ipv6Address === undefined ? undefined : parseIpv6(ipv6Address)]);
  else if (ipv6Address !== undefined) invalid(6, ipv6Address);
  return options.onlyStaticAddresses === true
    ? wanted.filter(([, staticIp]) => staticIp !== undefined)
    : wanted;
}

/**
 * Validates an endpoint's driver options. Unknown options are allowed only for imperative drivers, which do
 * their own validation. Throws INVALID_OPTION, INVALID_NAME or UNKNOWN_OPTION.
 */
function checkEndpointOptions(
  { name, capabilities }: Pick<Driver, "name" | "capabilities">,
  options: Readonly<Record<string, string>>,
): void {
  const known: readonly string[] = Object.values(endpointOption);
  const unknown = Object.keys(options).find((option) => !known.includes(option));
  if (unknown !== undefined && !capabilities.imperative) {
    throw new WeftError(
      "UNKNOWN_OPTION",
      `unknown endpoint option ${JSON.stringify(unknown)} for driver ${name}. Valid options: ${known.join(", ")}`,
    );
  }
  const { [endpointOption.ifname]: ifname, [endpointOption.sysctls]: sysctls } = options;
  const given = ifname !== undefined || sysctls !== undefined;
  if (given && !capabilities.needsAddresses) {
    const option = ifname === undefined ? endpointOption.sysctls : endpointOption.ifname;
    throw new WeftError(
      "INVALID_OPTION",
      `invalid option ${option}: the ${name} driver does not create an interface`,
    );
  }
  if (ifname !== undefined) checkInterfaceName(ifname);
  interfaceSysctls(sysctls ?? "");
}

/** Link-local prefix lengths, as in Docker (moby: daemon/libnetwork/endpoint.go, linkLocalMask). */
const linkLocalLength = { 4: 16, 6: 64 } as const;

/**
 * Parses an endpoint's additional link-local addresses. Throws INVALID_ADDRESS, INVALID_OPTION, or
 * ADDRESS_IN_USE if another endpoint on the network uses one.
 */
function linkLocalAddresses(
  tables: ReadonlyTables,
  network: NetworkRecord,
  wanted: readonly string[],
): readonly InterfaceAddress[] {
  const addresses = wanted.map((text) => linkLocal(text, network));
  if (addresses.length === 0) return addresses;
  if (new Set(addresses).size < addresses.length)
    throw new WeftError("ADDRESS_IN_USE", "Address already in use");
  for (const { linkLocal: others = [] } of endpointsUsing({ tables }, network.id)) {
    const taken = others.find((address) => addresses.includes(address));
    if (taken !== undefined) throw inUse({ tables }, network, addressPart(taken));
  }
  return addresses;
}

function linkLocal(text: string, network: NetworkRecord): InterfaceAddress {
  const invalid = (why: string) =>
    new WeftError("INVALID_OPTION", `invalid link local IP address ${JSON.stringify(text)}: ${why}`);
  const hint = "must be in 169.254.0.0/16 or fe80::/64";
  try {
    const address = parseAddress(text);
    const family = familyOf(address);
    if (!isLinkLocal(address)) throw invalid(hint);
    if (family === 6 ? !network.ipv6 : !network.ipv4 && !network.ipv6)
      throw invalid(`IPv${family} is not enabled on network ${network.name}`);
    return interfaceAddress(address, linkLocalLength[family]);
  } catch (error) {
    if (isWeftError(error, "INVALID_ADDRESS")) throw invalid(hint);
    throw error;
  }
}

/** Defaults the join's interface name to the endpoint's `ifname` option. */
export function withInterfaceName(join: JoinOptions, endpoint: EndpointRecord["options"] = {}): JoinOptions {
  const interfaceName = join.interfaceName ?? endpoint[endpointOption.ifname];
  return interfaceName === undefined ? join : { ...join, interfaceName };
}

/** A network that the sandbox is connected to, with the interface name if already assigned. */
export interface OtherJoin {
  readonly network: NetworkRecord;
  readonly ifname: string | undefined;
}

/** Returns the networks that a sandbox is connected to. */
export function otherJoins(context: CnmContext, { id }: SandboxRecord): readonly OtherJoin[] {
  return attachmentsOf(context, id).map(({ network, endpoint }) => ({
    network,
    ifname: endpoint.join?.ifname,
  }));
}

/**
 * Checks whether a sandbox can join a network with these options. Throws ABORTED, INVALID_NAME,
 * INVALID_OPTION, ENDPOINT_JOINED or INTERFACE_NAME_IN_USE.
 */
export function checkJoin(
  context: CnmContext,
  network: NetworkRecord,
  sandbox: Pick<SandboxRecord, "containerId" | "hostNetns" | "handover">,
  others: readonly OtherJoin[],
  options: JoinOptions,
): void {
  const { interfaceName: wanted, priority = 0, links = {}, handover, signal } = options;
  throwIfAborted(signal);
  for (const [alias, name] of Object.entries(links)) {
    checkName("alias", alias);
    checkName("container", name);
  }
  const { capabilities } = driverOf(context, network.driver);
  if (others.some((other) => other.network.id === network.id)) {
    throw new WeftError(
      "ENDPOINT_JOINED",
      `container ${sandbox.containerId} is already attached to network ${network.name}`,
    );
  }
  if ((sandbox.handover === true) !== (handover !== undefined)) {
    const message =
      handover === undefined
        ? `Docker manages the interfaces of container ${sandbox.containerId}. Use docker network connect`
        : `cannot hand over an interface: sandbox ${sandbox.containerId} is not managed by a container engine`;
    throw new WeftError("INVALID_OPTION", message);
  }
  if (capabilities.hostNetns !== sandbox.hostNetns) {
    const message = sandbox.hostNetns
      ? "container sharing network namespace with another container or host cannot be connected to any other network"
      : "cannot connect container to host network - container must be created in host network mode";
    throw new WeftError("INVALID_OPTION", message);
  }
  if (
    others.some((other) => isPrivate(context, other.network)) ||
    (isPrivate(context, network) && others.length > 0)
  ) {
    throw new WeftError(
      "INVALID_OPTION",
      "container cannot be connected to multiple networks with one of the networks in private (none) mode",
    );
  }
  if (!Number.isSafeInteger(priority)) {
    throw new WeftError("INVALID_OPTION", `invalid gateway priority ${priority}: must be an integer`);
  }
  if (wanted === undefined || !capabilities.needsAddresses) return;
  checkInterfaceName(wanted);
  if (wanted === "lo" || others.some(({ ifname }) => ifname === wanted)) {
    throw new WeftError(
      "INTERFACE_NAME_IN_USE",
      `interface name ${wanted} is already in use in container ${sandbox.containerId}`,
    );
  }
}

/** Whether the network uses the `null` driver, which rules out joining any other network. */
function isPrivate(context: CnmContext, network: NetworkRecord): boolean {
  const capabilities = context.drivers.get(network.driver)?.capabilities;
  return capabilities !== undefined && !capabilities.needsAddresses && !capabilities.hostNetns;
}
