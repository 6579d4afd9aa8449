// What policies mean. The semantics are those of Kubernetes: kubernetes.io/docs/concepts/services-networking/network-policies

import { type IpAddress, matchesName, protocolNumbers } from "../core/index.ts";
import { type Container, selects } from "./labels.ts";
import type { Policy } from "./policy.ts";
import { isWithin, type PortRange, pointOf, portProtocols } from "./ranges.ts";
import { closureOf, type Direction, once, type PeerMatch, type Rule } from "./rules.ts";

/** A client or a server, with the facts that one network's rules can ask for. */
export interface End {
  readonly address?: IpAddress | undefined;
  /** Set for a container of this network. */
  readonly container?: Container | undefined;
  /**
   * Set if `address` is that of a container of this network on Docker's gateway bridge. These are its addresses in the network, and
   * an `except` with one of them leaves the container out.
   */
  readonly networkAddresses?: readonly IpAddress[] | undefined;
  /** The names under which the client has got the address from weft's resolver. */
  readonly names?: readonly string[] | undefined;
}

/** A server's port. Where a port is undefined, the protocol has none, as with ping. */
export interface Port {
  readonly protocol: PortRange["protocol"];
  readonly number: number;
}

/** Returns the port of a connection. `protocol` is the number in its IP header. */
export function portOf(protocol: number, number: number): Port | undefined {
  const name = portProtocols.find((one) => protocolNumbers[one] === protocol);
  return name && { protocol: name, number };
}

/** What the policies of one end say about a connection. */
export type Ruling =
  | { readonly ruling: "open" }
  | { readonly ruling: "allowed"; readonly policy: string; readonly rule: number }
  /** `policies` close the container, and no rule allows the connection. Without policies, its labels are unknown. */
  | { readonly ruling: "denied"; readonly policies: readonly string[] };

/** A connection passes unless one of its ends denies it. Its answers then pass too. */
export type Decision = Readonly<Record<Direction, Ruling>>;

/** Decides about a connection, by all policies of one network. */
export function decide(
  policies: readonly Policy[],
  client: End,
  server: End,
  port: Port | undefined,
): Decision {
  const ruling = (direction: Direction, { container }: End, peer: End): Ruling => {
    const closure = container && closureOf(policies, container, direction);
    if (closure === undefined) return { ruling: "open" };
    const rule = closure.rules.find((one) => hasPort(one, port) && hasPeer(one, peer));
    return rule
      ? { ruling: "allowed", policy: rule.policy, rule: rule.number }
      : { ruling: "denied", policies: closure.policies };
  };
  return { egress: ruling("egress", client, server), ingress: ruling("ingress", server, client) };
}

/** Whether a rule is about a port. */
export function hasPort({ ports }: Rule, port: Port | undefined): boolean {
  const isIn = ({ protocol, from, to }: PortRange) =>
    protocol === port?.protocol && from <= port.number && port.number <= to;
  return ports === undefined || ports.some(isIn);
}

function hasPeer({ peers }: Rule, end: End): boolean {
  return peers.some((peer) => matches(peer, end));
}

/** An end may meet 10,000 rules. */
const pointsOf = once(({ address }: End) => (address === undefined ? [] : [pointOf(address)]));

/** Whether a peer of a rule stands for an end. */
export function matches(peer: PeerMatch, end: End): boolean {
  const { container, networkAddresses = [], names = [] } = end;
  switch (peer.kind) {
    case "containers":
      return selects(peer.selector, container?.labels);
    case "addresses": {
      const [point] = pointsOf(end);
      if (point === undefined) return peer.key === "anybody";
      return (
        isWithin(peer.ranges, point) && !networkAddresses.some((one) => isWithin(peer.holes, pointOf(one)))
      );
    }
    case "name":
      return names.some((name) => matchesName(peer.pattern, name));
  }
}

/** Some ports in their order, or `all` for all ports and protocols. */
export type AllowedPorts = readonly PortRange[] | "all";

/** Returns the ports on which a client reaches a server. It agrees with {@link decide}. */
export function allowedPorts(policies: readonly Policy[], client: End, server: End): AllowedPorts {
  const portsOf = (direction: Direction, { container }: End, peer: End): AllowedPorts => {
    const rules = (container && closureOf(policies, container, direction))?.rules.filter((rule) =>
      hasPeer(rule, peer),
    );
    if (rules === undefined || rules.some(({ ports }) => ports === undefined)) return "all";
    return joined(rules.flatMap(({ ports = [] }) => ports));
  };
  return commonPorts(portsOf("egress", client, server), portsOf("ingress", server, client));
}

/** Returns the ports that both have. */
export function commonPorts(one: AllowedPorts, other: AllowedPorts): AllowedPorts {
  if (one === "all" || other === "all") return one === "all" ? other : one;
  return one.flatMap(({ protocol, ...a }) =>
    other
      .filter((b) => b.protocol === protocol && b.from <= a.to && a.from <= b.to)
      .map((b) => ({ protocol, from: Math.max(a.from, b.from), to: Math.min(a.to, b.to) })),
  );
}

function joined(ranges: readonly PortRange[]): readonly PortRange[] {
  const result: PortRange[] = [];
  const order = ({ protocol, from }: PortRange) => portProtocols.indexOf(protocol) * 65_536 + from;
  for (const range of ranges.toSorted((a, b) => order(a) - order(b))) {
    const before = result.at(-1);
    if (before?.protocol !== range.protocol || before.to + 1 < range.from) result.push(range);
    else if (range.to > before.to) result[result.length - 1] = { ...before, to: range.to };
  }
  return result;
}

/** Says in words what one end's policies have decided. Undefined if that end is open. */
export function rulingText(direction: Direction, ruling: Ruling): string | undefined {
  if (ruling.ruling === "open") return undefined;
  if (ruling.ruling === "allowed") return `${direction} allowed by ${ruling.policy}, rule ${ruling.rule}`;
  return ruling.policies.length === 0
    ? `${direction} closed until the labels are known`
    : `${direction} denied by ${ruling.policies.join(" and ")}`;
}
