import { addressFromBigInt, type IpAddress, matchesName, memoize, parseAddress } from "../../core/index.ts";
import type { PolicyEnd } from "./decide.ts";
import { type PolicyContainer, selects, split } from "./labels.ts";
import { type Policy, type PolicyPeer, peersOf } from "./policy.ts";
import { isWithin, toNumericAddress } from "./ranges.ts";
import { matchOf, patternsOf } from "./rules.ts";

export interface NamedContainer extends PolicyContainer {
  /** For a task, this is the service name. */
  readonly name: string;
  readonly addresses: readonly IpAddress[];
}

/** Represents a group of peers that the policies treat identically. `members` lists those peers. */
export type Example = PolicyEnd & { readonly members: readonly string[] };

/** Stands in for an arbitrary public IP, since a DNS name's addresses are unknown until lookup. */
const publicAddress = parseAddress("1.0.0.0");

/** Collects the labels, address ranges and DNS patterns that any rule or selector references. */
const mentionedIn = memoize((policies: readonly Policy[]) => {
  const matches = policies
    .flatMap((policy) => [policy.select, ...peersOf(policy).map(({ peer }) => peer)])
    .map(matchOf);
  const ranges = matches.flatMap((match) => (match.kind === "addresses" ? match.ranges : []));
  const size = { 4: 2n ** 32n, 6: 2n ** 128n };
  return {
    digests: new Set(matches.flatMap((match) => (match.kind === "containers" ? split(match.selector) : []))),
    ranges,
    patterns: patternsOf(matches),
    /** The boundary addresses at which a rule starts or stops matching. */
    edges: ranges.flatMap(({ family, first, last }) =>
      [first, (last + 1n) % size[family]].map((value) => ({ family, value })),
    ),
  };
});

/** Groups containers that the policies treat identically and returns one example per group. */
export function examplesOf(
  policies: readonly Policy[],
  containers: readonly NamedContainer[],
): readonly Example[] {
  const { digests, ranges } = mentionedIn(policies);
  const examples = new Map<string, Example>();
  for (const container of containers) {
    const {
      name,
      labels,
      imageLabels,
      addresses: [address],
    } = container;
    const relevant = [labels, imageLabels].map((some) =>
      some === undefined
        ? null
        : split(some)
            .filter((one) => digests.has(one))
            .sort(),
    );
    const point = address && toNumericAddress(address);
    const around = ranges.flatMap((range, at) => (point && isWithin([range], point) ? at : []));
    const key = JSON.stringify([relevant, around]);
    const { members = [] } = examples.get(key) ?? {};
    examples.set(key, { container, address, members: members.includes(name) ? members : [...members, name] });
  }
  return [...examples.values()];
}

/** Returns the containers that a peer selects, taking image labels into account. */
export function selectedBy(
  peer: PolicyPeer,
  containers: readonly NamedContainer[],
): readonly NamedContainer[] {
  const match = matchOf(peer);
  return containers.filter(
    ({ labels, imageLabels = "" }) =>
      match.kind === "containers" && selects(match.selector, labels?.concat(imageLabels)),
  );
}

/**
 * Expands a peer into representative examples. A decision that holds for every example holds for the whole
 * peer. A selector expands to the matching `containers`. If none match, it expands to a hypothetical
 * container with exactly the required labels.
 */
export function endsOf(
  policies: readonly Policy[],
  peer: PolicyPeer,
  containers: readonly NamedContainer[],
): readonly Example[] {
  const match = matchOf(peer);
  switch (match.kind) {
    case "name": {
      const covered = mentionedIn(policies).patterns.filter((pattern) => matchesName(match.pattern, pattern));
      return [...new Set([match.pattern, ...covered])].map((name) => ({
        address: publicAddress,
        names: [name],
        members: [name],
      }));
    }
    case "addresses": {
      const firsts = match.ranges.map(({ family, first }) => ({ family, value: first }));
      const inner = mentionedIn(policies).edges.filter((edge) => isWithin(match.ranges, edge));
      const addresses = new Set(
        [...firsts, ...inner].map(({ family, value }) => addressFromBigInt(family, value)),
      );
      const matching = containers.flatMap((container) => {
        const inside = container.addresses.filter((address) =>
          isWithin(match.ranges, toNumericAddress(address)),
        );
        return inside.length === 0 ? [] : { ...container, addresses: inside };
      });
      return [
        ...examplesOf(policies, matching),
        ...[...addresses].map((address) => ({ address, members: [address] })),
      ];
    }
    case "containers": {
      const found = examplesOf(policies, selectedBy(peer, containers));
      return found.length > 0
        ? found
        : [{ container: { labels: match.selector }, members: [peerText(peer)] }];
    }
  }
}

/** Formats a peer or selector as single-line YAML. */
export function peerText(peer: PolicyPeer): string {
  const word = (value: string) =>
    /^[a-z][\w./-]*$|^\d+(\.\d+){3}(\/\d+)?$/i.test(value) && !/^(true|false|null)$/i.test(value)
      ? value
      : JSON.stringify(value);
  const textOf = (value: unknown): string => {
    if (typeof value !== "object" || value === null) return word(String(value));
    if (Array.isArray(value)) return `[${value.map(textOf).join(", ")}]`;
    const members = Object.entries(value).map(([key, member]) => `${word(key)}: ${textOf(member)}`);
    return members.length === 0 ? "{}" : `{ ${members.join(", ")} }`;
  };
  return textOf(peer);
}
