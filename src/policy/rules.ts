// Reads policies into the rules that hold for one container.

import { defaultPrefix, type PrefixRange, rangeOf } from "../core/index.ts";
import { type Container, digestsOf, type LabelDigests, selects } from "./labels.ts";
import type { Peer, Policy } from "./policy.ts";
import { type PortRange, parseBlock, parsePorts, without } from "./ranges.ts";

/** `ingress` is about the connections that a container accepts, and `egress` about those that it opens. */
export const directions = ["egress", "ingress"] as const;
export type Direction = (typeof directions)[number];

/** The ends that one peer of a rule stands for. Peers with the same `key` stand for the same ends. */
export type PeerMatch = { readonly key: string } & (
  | { readonly kind: "containers"; readonly selector: LabelDigests }
  /** The `ranges` lack the `holes` already. */
  | {
      readonly kind: "addresses";
      readonly ranges: readonly PrefixRange[];
      readonly holes: readonly PrefixRange[];
    }
  | { readonly kind: "name"; readonly pattern: string }
);

/** One rule of a policy. */
export interface Rule {
  readonly policy: string;
  /** Its place in the policy's list, from 1. */
  readonly number: number;
  readonly peers: readonly PeerMatch[];
  /** Undefined stands for all ports and protocols. */
  readonly ports: readonly PortRange[] | undefined;
}

/** What holds for a container that is closed in one direction. */
export interface Closure {
  /** The same for all containers of a network that have the same rules. */
  readonly key: string;
  /** The names of the policies that close the container. None if its labels are unknown. */
  readonly policies: readonly string[];
  readonly rules: readonly Rule[];
}

const anybody: PeerMatch = {
  kind: "addresses",
  key: "anybody",
  ranges: [rangeOf(defaultPrefix(4)), rangeOf(defaultPrefix(6))],
  holes: [],
};

/** Returns the ends that a peer stands for. */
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

/** A policy in the form in which it is applied. A direction that it leaves open has no list. */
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

/** Returns a function that computes its result only once for each argument. The argument must never change. */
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

/** Each packet's judgement and each plan needs the policies in this form, and a network can have 10,000 rules. */
const readAll = once((policies: readonly Policy[]) => ({
  all: policies.map(readPolicy),
  closures: new Map<string, Closure>(),
  ofContainers: new WeakMap<Container, Readonly<Record<Direction, Closure | undefined>>>(),
}));

/** Returns the policies that are not only audited. */
export const enforced = once((policies: readonly Policy[]): readonly Policy[] =>
  policies.filter(({ mode }) => mode !== "audit"),
);

/** Returns what holds for a container in one direction, or undefined if it is open. `policies` are all of its network. */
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

/** Returns the patterns of the names among some peers. */
export function patternsOf(peers: readonly PeerMatch[]): readonly string[] {
  return [...new Set(peers.flatMap((peer) => (peer.kind === "name" ? peer.pattern : [])))];
}

/** Returns the patterns of the names that a closed container may look up. */
export const namesOf = once(({ rules }: Closure) => patternsOf(rules.flatMap(({ peers }) => peers)));
