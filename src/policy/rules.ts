// Compiles policies into the rules that apply to a single container.

import { defaultPrefix, type PrefixRange, rangeOf } from "../core/index.ts";
import { type Container, digestsOf, type LabelDigests, selects } from "./labels.ts";
import type { Peer, Policy } from "./policy.ts";
import { type PortRange, parseBlock, parsePorts, without } from "./ranges.ts";

/** `ingress` covers a container's inbound connections and `egress` its outbound connections. */
export const directions = ["egress", "ingress"] as const;
export type Direction = (typeof directions)[number];

/** A rule's peer in compiled form. Peers with the same `key` match the same traffic. */
export type PeerMatch = { readonly key: string } & (
  | { readonly kind: "containers"; readonly selector: LabelDigests }
  /** `holes` have already been subtracted from `ranges`. */
  | {
      readonly kind: "addresses";
      readonly ranges: readonly PrefixRange[];
      readonly holes: readonly PrefixRange[];
    }
  | { readonly kind: "name"; readonly pattern: string }
);

/** A compiled policy rule. */
export interface Rule {
  readonly policy: string;
  /** The rule's 1-based position in the policy. */
  readonly number: number;
  readonly peers: readonly PeerMatch[];
  /** Undefined means all ports and protocols. */
  readonly ports: readonly PortRange[] | undefined;
}

/** The rules for a container that is isolated in one direction. All other traffic is denied. */
export interface Closure {
  /** Shared by all containers on a network that have the same rules. */
  readonly key: string;
  /** Names of the policies that isolate the container. Empty if its labels are not yet known. */
  readonly policies: readonly string[];
  readonly rules: readonly Rule[];
}

const anybody: PeerMatch = {
  kind: "addresses",
  key: "anybody",
  ranges: [rangeOf(defaultPrefix(4)), rangeOf(defaultPrefix(6))],
  holes: [],
};

/** Compiles a peer into a matcher. */
export function matchOf({ cidr, except = [], dns, ...selector }: Peer): PeerMatch {
  if (dns !== undefined) {
    const pattern = dns.toLowerCase().replace(/\.$/, "");
    return { kind: "name", key: `name ${pattern}`, pattern };
  }
  if (cidr !== undefined) {
    const rangeIn = (text: string) => rangeOf(parseBlock(text));
    const holes = except.map(rangeIn);
    return {
      kind: "addresses",
      key: `addresses ${cidr} ${except}`,
      ranges: without([rangeIn(cidr)], holes),
      holes,
    };
  }
  const digests = digestsOf(selector);
  return { kind: "containers", key: `containers ${digests}`, selector: digests };
}

/** A compiled policy. The rule list is undefined for a direction that the policy does not restrict. */
type ReadPolicy = { readonly name: string; readonly selector: LabelDigests } & Readonly<
  Record<Direction, readonly Rule[] | undefined>
>;

function readPolicy({ name, select, ingress, egress }: Policy): ReadPolicy {
  const ruleOf = (at: number, peers?: readonly Peer[], ports?: readonly (string | number)[]): Rule => ({
    policy: name,
    number: at + 1,
    peers: peers?.map(matchOf) ?? [anybody],
    ports: ports?.map(parsePorts),
  });
  return {
    name,
    selector: digestsOf(select),
    ingress: ingress?.map(({ from, ports }, at) => ruleOf(at, from, ports)),
    egress: egress?.map(({ to, ports }, at) => ruleOf(at, to, ports)),
  };
}

/** Memoizes a function by the identity of its argument, which must be immutable. */
export function once<Argument extends object, Result>(
  compute: (argument: Argument) => Result,
): (argument: Argument) => Result {
  const results = new WeakMap<Argument, Result>();
  return (argument) => {
    const result = results.get(argument) ?? compute(argument);
    results.set(argument, result);
    return result;
  };
}

/** Memoized because every evaluation and plan needs this, and a network can have 10,000 rules. */
const readAll = once((policies: readonly Policy[]) => ({
  all: policies.map(readPolicy),
  closures: new Map<string, Closure>(),
  ofContainers: new WeakMap<Container, Readonly<Record<Direction, Closure | undefined>>>(),
}));

/** Filters out policies in audit mode. */
export const enforced = once((policies: readonly Policy[]): readonly Policy[] =>
  policies.filter(({ mode }) => mode !== "audit"),
);

/**
 * Returns a container's rules for one direction, or undefined if it is not isolated. `policies` must be the
 * full list for its network.
 */
export function closureOf(
  policies: readonly Policy[],
  container: Container,
  direction: Direction,
): Closure | undefined {
  if (policies.length === 0) return undefined;
  const { ofContainers } = readAll(policies);
  const both = ofContainers.get(container) ?? {
    egress: findClosure(policies, container, "egress"),
    ingress: findClosure(policies, container, "ingress"),
  };
  ofContainers.set(container, both);
  return both[direction];
}

function findClosure(
  policies: readonly Policy[],
  { labels, imageLabels = "" }: Container,
  direction: Direction,
): Closure | undefined {
  const { all, closures } = readAll(policies);
  const closing = all.filter(
    (one) => one[direction] !== undefined && selects(one.selector, labels?.concat(imageLabels)),
  );
  if (closing.length === 0 && labels !== undefined) return undefined;
  const granting = closing.filter(({ selector }) => selects(selector, labels));
  const names = closing.map(({ name }) => name);
  const key = `${direction} ${names} ${granting.map(({ name }) => name)}`;
  const closure = closures.get(key) ?? {
    key,
    policies: names,
    rules: granting.flatMap((one) => one[direction] ?? []),
  };
  closures.set(key, closure);
  return closure;
}

/** Returns the distinct DNS patterns among the peers. */
export function patternsOf(peers: readonly PeerMatch[]): readonly string[] {
  return [...new Set(peers.flatMap((peer) => (peer.kind === "name" ? peer.pattern : [])))];
}

/** Returns the DNS patterns that an isolated container is allowed to resolve. */
export const namesOf = once(({ rules }: Closure) => patternsOf(rules.flatMap(({ peers }) => peers)));
