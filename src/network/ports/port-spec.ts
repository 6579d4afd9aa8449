import {
  expandPortMapping,
  type IpAddress,
  isIpv6,
  isLinkLocal,
  parseAddress,
  parsePortProtocol,
  parsePortRange,
  splitPortMapping,
  unlessError,
  WeftError,
} from "../../core/index.ts";
import type { PortProtocol } from "./port-protocol.ts";
import type { PortRange, PortSpec } from "./port-records.ts";

/** A port exposed by the container's image. `-P` publishes all exposed ports. */
export interface ExposedPort {
  readonly protocol: PortProtocol;
  readonly port: number;
}

/**
 * Parses a container's `[hostIP:][hostPort[-end]:]port[-end][/protocol]` into one spec per container port.
 * IPv6 addresses must be in brackets. Throws INVALID_PORT.
 */
export function parsePortSpec(text: string): readonly PortSpec[] {
  const { host, ...fields } = splitPortMapping(text);
  const where = `in ${JSON.stringify(text)}`;
  const [, bracketed] = /^\[(.+)\]$/.exec(host) ?? [];
  if (bracketed === undefined && text.startsWith("["))
    throw invalid(`invalid port ${JSON.stringify(text)}: use [address]:hostPort:port or [address]::port`);
  if (bracketed === undefined && host.includes(":"))
    throw invalid(
      `invalid IP address: ${host} ${where}. Enclose IPv6 addresses in brackets, as in [${host}]`,
    );
  const specs = expandPortMapping(fields, text);
  if (host === "") return specs;
  const hostAddress = parseHostAddress(bracketed ?? host, where);
  if (bracketed !== undefined && !isIpv6(hostAddress))
    throw invalid(
      `invalid IP address: ${bracketed} ${where}. Brackets are required for IPv6 and not allowed for IPv4`,
    );
  return specs.map((spec) => ({ ...spec, hostAddress }));
}

/** Parses the entries that are still text, and removes duplicates. Throws INVALID_PORT. */
export function parsePortSpecs(ports: readonly (string | PortSpec)[]): readonly PortSpec[] {
  const specs = ports.flatMap((port) => (typeof port === "string" ? parsePortSpec(port) : port));
  return [...new Map(specs.map((spec) => [formatPortSpec(spec), spec])).values()];
}

/** Expands Dockerfile EXPOSE syntax (`port[-end][/protocol]`) into single ports. Throws INVALID_PORT. */
export function parseExposed(text: string): readonly ExposedPort[] {
  const { protocol, first, last } = parseExposedRange(text);
  return Array.from({ length: last - first + 1 }, (_, i) => ({ protocol, port: first + i }));
}

/** Like {@link parseExposed}, but does not expand ranges. */
export function parseExposedRange(text: string): PortRange & { readonly protocol: PortProtocol } {
  const [ports = "", ...protocol] = text.split("/");
  return { protocol: parsePortProtocol(protocol.join("/"), text), ...parsePortRange(ports, "containerPort") };
}

/** Merges overlapping and adjacent EXPOSE entries, so that no port appears twice. Throws INVALID_PORT. */
export function mergeExposed(texts: readonly string[]): string[] {
  const sorted = texts
    .map(parseExposedRange)
    .sort((a, b) => a.protocol.localeCompare(b.protocol) || a.first - b.first);
  const merged: typeof sorted = [];
  for (const range of sorted) {
    const previous = merged.at(-1);
    if (previous?.protocol !== range.protocol || range.first > previous.last + 1) merged.push(range);
    else merged[merged.length - 1] = { ...previous, last: Math.max(previous.last, range.last) };
  }
  return merged.map((range) => `${formatRange(range)}/${range.protocol}`);
}

/** Formats a spec in its canonical form, which {@link parsePortSpec} can parse. */
export function formatPortSpec({ protocol, port, hostAddress, hostPorts }: PortSpec): string {
  const inside = `${port}/${protocol}`;
  if (hostAddress === undefined)
    return hostPorts === undefined ? inside : `${formatRange(hostPorts)}:${inside}`;
  const host = isIpv6(hostAddress) ? `[${hostAddress}]` : hostAddress;
  return `${host}:${hostPorts === undefined ? "" : formatRange(hostPorts)}:${inside}`;
}

/** Formats a range as `8000-8010`, or as `80` if it has one port. */
export function formatRange({ first, last }: PortRange): string {
  return first === last ? String(first) : `${first}-${last}`;
}

/** Parses the IP address to publish a port on. `where` completes the error message. Throws INVALID_PORT. */
export function parseHostAddress(host: string, where: string): IpAddress {
  const reject = (advice: string) => invalid(`invalid IP address: ${host} ${where}. ${advice}`);
  const address = unlessError("INVALID_ADDRESS", () => parseAddress(host));
  if (address === undefined)
    throw reject(`Use a host IP address, not a ${host.includes("/") ? "subnet" : "hostname"}`);
  if (address.startsWith("::ffff:")) throw reject("Use the IPv4 address without the ::ffff: prefix");
  if (isIpv6(address) && isLinkLocal(address))
    throw reject("Ports cannot be published on link-local addresses");
  return address;
}

function invalid(message: string): WeftError {
  return new WeftError("INVALID_PORT", message);
}
