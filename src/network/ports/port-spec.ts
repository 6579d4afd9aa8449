import {
  type IpAddress,
  isIpv6,
  isLinkLocal,
  parseAddress,
  unlessError,
  WeftError,
} from "../../core/index.ts";
import { maxPort } from "./port-binding.ts";
import type { PortProtocol } from "./port-protocol.ts";
import { portProtocols } from "./port-protocol.ts";
import type { PortRange, PortSpec } from "./port-records.ts";

/** A port exposed by the container's image. `-P` publishes all exposed ports. */
export interface ExposedPort {
  readonly protocol: PortProtocol;
  readonly port: number;
}

/**
 * Parses Docker's `[hostIP:][hostPort[-end]:]port[-end][/protocol]` syntax (docker/go-connections:
 * nat/nat.go, ParsePortSpec). Returns one spec per container port.
 *
 * `8000-8010:80` uses the first free port in the range, while `8000-8001:90-91` maps ports one to one. A
 * missing or zero host port selects an ephemeral port. IPv6 addresses must be in brackets. Throws
 * INVALID_PORT.
 */
export function parsePortSpec(text: string): readonly PortSpec[] {
  const { body, protocol } = splitProtocol(text);
  const { host, hostPorts, ports } = splitParts(body, text);
  if (ports === "") throw invalid(`no port specified: ${text} (must end with a container port, such as :80)`);
  const inside = parseRange(ports, "containerPort");
  const hostAddress = host === "" ? undefined : parseHostAddress(host, text);
  const outside = hostPorts === "" || isZero(hostPorts) ? undefined : parseRange(hostPorts, "hostPort");
  if (hostPorts !== "" && inside.last > inside.first) requireSameLength(inside, outside, ports, hostPorts);
  const specs: PortSpec[] = [];
  for (let port = inside.first; port <= inside.last; port++) {
    specs.push({
      protocol,
      port,
      ...(hostAddress === undefined ? {} : { hostAddress }),
      ...(outside === undefined ? {} : { hostPorts: hostPortsOf(port, inside, outside) }),
    });
  }
  return specs;
}

/** Parses a list with {@link parsePortSpec} and removes duplicates. Throws INVALID_PORT. */
export function parsePortSpecs(texts: readonly string[]): readonly PortSpec[] {
  const specs = new Map<string, PortSpec>();
  for (const text of texts) for (const spec of parsePortSpec(text)) specs.set(formatPortSpec(spec), spec);
  return [...specs.values()];
}

/** Expands Dockerfile EXPOSE syntax (`port[-end][/protocol]`) into single ports. Throws INVALID_PORT. */
export function parseExposed(text: string): readonly ExposedPort[] {
  const { protocol, first, last } = parseExposedRange(text);
  return Array.from({ length: last - first + 1 }, (_, i) => ({ protocol, port: first + i }));
}

/** Like {@link parseExposed}, but does not expand ranges. */
export function parseExposedRange(text: string): PortRange & { readonly protocol: PortProtocol } {
  const { body, protocol } = splitProtocol(text);
  return { protocol, ...parseRange(body, "containerPort") };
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

function splitProtocol(text: string): { readonly body: string; readonly protocol: PortProtocol } {
  const slash = text.indexOf("/");
  if (slash < 0) return { body: text, protocol: "tcp" };
  const name = text.slice(slash + 1).toLowerCase();
  // Docker also accepts "80/" for "80/tcp".
  const protocol = name === "" ? "tcp" : portProtocols.find((one) => one === name);
  if (protocol === undefined)
    throw invalid(`invalid proto: ${name} in ${JSON.stringify(text)}. Use tcp, udp or sctp`);
  return { body: text.slice(0, slash), protocol };
}

interface Parts {
  readonly host: string;
  readonly hostPorts: string;
  readonly ports: string;
}

/** Splits a spec on colons and strips brackets from the address. Missing parts are empty strings. */
function splitParts(body: string, text: string): Parts {
  if (body.startsWith("[")) {
    const end = body.indexOf("]:");
    const [hostPorts, ports, ...more] = end < 0 ? [] : body.slice(end + 2).split(":");
    if (end < 2 || hostPorts === undefined || ports === undefined || more.length > 0)
      throw invalid(`invalid port ${JSON.stringify(text)}: use [address]:hostPort:port or [address]::port`);
    return { host: body.slice(1, end), hostPorts, ports };
  }
  const parts = body.split(":");
  if (parts.length > 3) {
    const host = parts.slice(0, -2).join(":");
    throw invalid(
      `invalid IP address: ${host} in ${JSON.stringify(text)}. Enclose IPv6 addresses in brackets, as in [${host}]`,
    );
  }
  const [ports = "", hostPorts = "", host = ""] = parts.reverse();
  return { host, hostPorts, ports };
}

function parseHostAddress(host: string, text: string): IpAddress {
  const address = unlessError("INVALID_ADDRESS", () => parseAddress(host));
  const where = `in ${JSON.stringify(text)}`;
  if (address === undefined)
    throw invalid(`invalid IP address: ${host} ${where}. Use a host IP address, not a hostname`);
  if (isIpv6(address) !== text.startsWith("["))
    throw invalid(
      `invalid IP address: ${host} ${where}. Brackets are required for IPv6 and not allowed for IPv4`,
    );
  if (address.startsWith("::ffff:"))
    throw invalid(`invalid IP address: ${host} ${where}. Use the IPv4 address without the ::ffff: prefix`);
  if (isIpv6(address) && isLinkLocal(address))
    throw invalid(`invalid IP address: ${host} ${where}. Ports cannot be published on link-local addresses`);
  return address;
}

const rangeForm = /^(\d+)(?:-(\d+))?$/;

function parseRange(text: string, what: "containerPort" | "hostPort"): PortRange {
  const [, first, last] = rangeForm.exec(text) ?? [];
  if (first === undefined)
    throw invalid(`invalid ${what}: ${JSON.stringify(text)} is not a port or port range`);
  const range = { first: Number(first), last: Number(last ?? first) };
  if (range.first < 1 || range.last > maxPort || range.first > maxPort)
    throw invalid(`invalid ${what}: ${text} (valid ports are 1 to ${maxPort})`);
  if (range.last < range.first)
    throw invalid(
      `invalid ${what}: invalid range specified for port: ${text} (end port is lower than start port)`,
    );
  return range;
}

/** Docker treats host port 0 as any port. */
function isZero(text: string): boolean {
  return /^0+$/.test(text);
}

function requireSameLength(inside: PortRange, outside: PortRange | undefined, ports: string, host: string) {
  if (outside !== undefined && outside.last - outside.first === inside.last - inside.first) return;
  throw invalid(
    `invalid ranges specified for container and host Ports: ${ports} and ${host} (ranges must be the same size)`,
  );
}

/** A single container port may use any port in the host range. A port range is mapped one to one. */
function hostPortsOf(port: number, inside: PortRange, outside: PortRange): PortRange {
  if (inside.first === inside.last) return outside;
  const hostPort = outside.first + port - inside.first;
  return { first: hostPort, last: hostPort };
}

function invalid(message: string): WeftError {
  return new WeftError("INVALID_PORT", message);
}
