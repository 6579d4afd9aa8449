// Compiles policies into the rules that apply to a single container.

import { defaultPrefix, memoize, type PrefixRange, parseBlock, rangeOf } from "../../core/index.ts";
import { digestsOf, type LabelDigests, type PolicyContainer, selects } from "./labels.ts";
import type { Policy, PolicyPeer } from "./policy.ts";
import { type PortRange, parsePorts, without } from "./ranges.ts";

/** `ingress` covers a container's inbound connections and `egress` its outbound connections. */
export const directions = ["egress", "ingress"] as const;
export type Direction = (typeof directions)[number];

/** A rule's peer in compiled form. Peers with the same `key` match the same traffic. */
export type PeerMatch = { readonly key: string } & (
  | { readonly kind: "containers"; readonly selector: LabelDigests }
  /** `holes` holds the `except` entries, which have already been subtracted from `ranges`. */
  | {
      readonly kind: "addresses";
      readonly ranges: readonly PrefixRange[];
      readonly holes: readonly PrefixRange[];
    }
  | { readonly kind: "name"; readonly pattern: string }
);

export interface PolicyRule {
  readonly policy: string;
  /** The rule's 1-based position in the policy. */
  readonly number: number;
  readonly peers: readonly PeerMatch[];
  /** Undefined means all ports and protocols. */
  readonly ports: readonly PortRange[] | undefined;
}

/** The rules for a container that is isolated in one direction. All other traffic is denied. */
export interface Isolation {
  /** Shared by all containers on a network that have the same rules. */
  readonly key: string;
  /** Names of the policies that isolate the container. Empty if its labels are not yet known. */
  readonly policies: readonly string[];
  readonly rules: readonly PolicyRule[];
}

const anyPeer: PeerMatch = {
  kind: "addresses",
  key: "anybody",
  ranges: [rangeOf(defaultPrefix(4)), rangeOf(defaultPrefix(6))],
  holes: [],
};

/** Compiles a peer into a matcher. */
export function matchOf({ cidr, except = [], dns, ...selector }: PolicyPeer): PeerMatch {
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
type CompiledPolicy = { readonly name: string; readonly selector: LabelDigests } & Readonly<
  Record<Direction, readonly PolicyRule[] | undefined>
>;

function compilePolicy({ name, select, ingress, egress }: Policy): CompiledPolicy {
  const ruleOf = (
    at: number,
    peers?: readonly PolicyPeer[],
    ports?: readonly (string | number)[],
  ): PolicyRule => ({
    policy: name,
    number: at + 1,
    peers: peers?.map(matchOf) ?? [anyPeer],
    ports: ports?.map(parsePorts),
  });
  return {
    name,
    selector: digestsOf(select),
    ingress: ingress?.map(({ from, ports }, at) => ruleOf(at, from, ports)),
    egress: egress?.map(({ to, ports }, at) => ruleOf(at, to, ports)),
  };
}

/** Memoized because every evaluation and plan needs this, and a network can have 10,000 rules. */
const compileAll = memoize((policies: readonly Policy[]) => ({
  all: policies.map(compilePolicy),
  isolations: new Map<string, Isolation>(),
  byContainer: new WeakMap<PolicyContainer, Readonly<Record<Direction, Isolation | undefined>>>(),
}));

/** Filters out policies in audit mode. */
export const enforced = memoize((policies: readonly Policy[]): readonly Policy[] =>
  policies.filter(({ mode }) => mode !== "audit"),
);

/**
 * Returns a container's rules for one direction, or undefined if it is not isolated. `policies` must be the
 * full list for its network.
 */
export function isolationOf(
  policies: readonly Policy[],
  container: PolicyContainer,
  direction: Direction,
): Isolation | undefined {
  if (policies.length === 0) return undefined;
  const { byContainer } = compileAll(policies);
  const both = byContainer.get(container) ?? {
    egress: findIsolation(policies, container, "egress"),
    ingress: findIsolation(policies, container, "ingress"),
  };
  byContainer.set(container, both);
  return both[direction];
}

function findIsolation(
  policies: readonly Policy[],
  { labels, imageLabels = "" }: PolicyContainer,
  direction: Direction,
): Isolation | undefined {
  const { all, isolations } = compileAll(policies);
  const isolating = all.filter(
    (one) => one[direction] !== undefined && selects(one.selector, labels?.concat(imageLabels)),
  );
  if (isolating.length === 0 && labels !== undefined) return undefined;
  const granting = isolating.filter(({ selector }) => selects(selector, labels));
  const names = isolating.map(({ name }) => name);
  const key = `${direction} ${names} ${granting.map(({ name }) => name)}`;
  const isolation = isolations.get(key) ?? {
    key,
    policies: names,
    rules: granting.flatMap((one) => one[direction] ?? []),
  };
  isolations.set(key, isolation);
  return isolation;
}

/** Returns the distinct DNS patterns among the peers. */
export function patternsOf(peers: readonly PeerMatch[]): readonly string[] {
  return [...new Set(peers.flatMap((peer) => (peer.kind === "name" ? peer.pattern : [])))];
}

/** Returns the DNS patterns that an isolated container is allowed to resolve. */
export const namesOf = memoize(({ rules }: Isolation) => patternsOf(rules.flatMap(({ peers }) => peers)));
