// The syntax of `--publish`, shared by containers, services and Compose files. It follows Docker's
// `[host:][hostPort[-end]:]port[-end][/protocol]` (docker/go-connections: nat/nat.go, ParsePortSpec).
//
// Callers interpret the host themselves: a container needs an IP address, while a service can also use a
// subnet or an interface (address-selector.ts).

import { WeftError } from "./errors.ts";
import { protocolNumbers } from "./well-known.ts";

export const maxPort = 65_535;

type Protocol = keyof typeof protocolNumbers;

/** An inclusive range of port numbers. */
interface Range {
  readonly first: number;
  readonly last: number;
}

/** The unvalidated parts of a port mapping. A missing part is empty. */
export interface PortFields {
  /** Includes the brackets around an IPv6 address. */
  readonly host: string;
  readonly hostPorts: string;
  readonly ports: string;
  readonly protocol: string;
}

/** Splits a port mapping from the right, because its host can contain colons and a slash. Never throws. */
export function splitPortMapping(text: string): PortFields {
  const parts = text.split(":");
  const [ports = "", ...protocol] = (parts.pop() ?? "").split("/");
  const hostPorts = parts.pop() ?? "";
  return { host: parts.join(":"), hostPorts, ports, protocol: protocol.join("/") };
}

/**
 * Returns one entry per container port. `8000-8010:80` allows any host port in the range, while
 * `8000-8001:90-91` maps ports one to one. A missing or zero host port leaves `hostPorts` unset. Throws
 * INVALID_PORT, quoting `text`.
 */
export function expandPortMapping(
  fields: Omit<PortFields, "host">,
  text: string,
): readonly { readonly protocol: Protocol; readonly port: number; readonly hostPorts?: Range }[] {
  const { hostPorts, ports } = fields;
  const protocol = parsePortProtocol(fields.protocol, text);
  if (ports === "") throw invalid(`no port specified: ${text} (must end with a container port, such as :80)`);
  const inside = parsePortRange(ports, "containerPort");
  const outside = /^0*$/.test(hostPorts) ? undefined : parsePortRange(hostPorts, "hostPort");
  const length = sizeOf(inside);
  if (length === 1) return [{ protocol, port: inside.first, ...(outside && { hostPorts: outside }) }];
  if (hostPorts !== "" && (outside === undefined || sizeOf(outside) !== length)) throw rangeMismatch(fields);
  return Array.from({ length }, (_, i) => ({
    protocol,
    port: inside.first + i,
    ...(outside && { hostPorts: { first: outside.first + i, last: outside.first + i } }),
  }));
}

/** Returns the INVALID_PORT error for host and container port ranges of different sizes. */
export function rangeMismatch({ ports, hostPorts }: Pick<PortFields, "ports" | "hostPorts">): WeftError {
  return invalid(
    `invalid ranges specified for container and host Ports: ${ports} and ${hostPorts} (ranges must be the same size)`,
  );
}

/** Parses a protocol name in any case. As in Docker, `80/` means TCP. Throws INVALID_PORT, quoting `text`. */
export function parsePortProtocol(given: string, text: string): Protocol {
  const name = given.toLowerCase() || "tcp";
  if (isProtocol(name)) return name;
  throw invalid(`invalid proto: ${name} in ${JSON.stringify(text)}. Use tcp, udp or sctp`);
}

/** Parses `80` or `8000-8010`. Throws INVALID_PORT. */
export function parsePortRange(text: string, what: "containerPort" | "hostPort"): Range {
  const [, first, last] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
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

function isProtocol(name: string): name is Protocol {
  return Object.hasOwn(protocolNumbers, name);
}

function sizeOf({ first, last }: Range): number {
  return last - first + 1;
}

function invalid(message: string): WeftError {
  return new WeftError("INVALID_PORT", message);
}
