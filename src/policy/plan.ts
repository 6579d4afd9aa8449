import {
  addressFromBigInt,
  addressPart,
  contains,
  type Family,
  familyOf,
  type Id,
  type IpAddress,
  type Prefix,
  type PrefixRange,
  rangeOf,
  sizeOf,
} from "../core/index.ts";
import type { KernelObject } from "../kernel/index.ts";
import type { Port } from "./decide.ts";
import { type Grants, grantsOf, groupOn, type PeerGroup } from "./grants.ts";
import { type Container, type LabelDigests, selects, split } from "./labels.ts";
import type { Policy } from "./policy.ts";
import { keyPartOf, merged, without } from "./ranges.ts";
import { type Closure, closureOf, type Direction, directions } from "./rules.ts";
import { type GuardedPort, guardNetwork, guardPort, openPort } from "./source-guard.ts";
import { element, policyTable } from "./tables.ts";

/** A container's endpoint on a network with policies. */
export interface PolicyEndpoint extends Container {
  readonly id: Id;
  readonly addresses: readonly IpAddress[];
  /** Its port on the network's bridge, and perhaps one on Docker's gateway bridge. None for a container of another host. */
  readonly ports: readonly GuardedPort[];
  /** What the operator allows the container besides its own addresses. */
  readonly further: readonly Prefix[];
}

/** A port of the host on which a proxy may take the clients of a container's port. */
export interface ProxiedPort {
  readonly family: Family;
  /** Undefined stands for all addresses. */
  readonly hostAddress: IpAddress | undefined;
  readonly hostPort: number;
  readonly port: Port;
  /** A port of the routing mesh has several. */
  readonly servers: readonly Container[];
}

/** One network with its policies, as one host has it. */
export interface PolicyScene {
  /** From 1 to {@link mostNetworks}. No other network of the host has it. */
  readonly number: number;
  /** Only those that are enforced. */
  readonly policies: readonly Policy[];
  /** The network's own bridge, and then Docker's gateway bridge if some container has a port there. */
  readonly bridges: readonly string[];
  readonly isOverlay: boolean;
  readonly subnets: readonly Prefix[];
  /** Those of all hosts. The client's host judges for the server too, because it knows best who the client is. */
  readonly endpoints: readonly PolicyEndpoint[];
  readonly proxied: readonly ProxiedPort[];
}

/** The group of which the addresses of some names become members. */
export interface NameGrant {
  readonly group: number;
  readonly patterns: readonly string[];
}

/** The result of {@link planPolicies}. */
export interface PolicyPlan {
  /** The objects in parts, by names that stay the same. A change of the scene changes only the parts that it concerns. */
  readonly parts: ReadonlyMap<string, readonly KernelObject[]>;
  /** Returns where the addresses belong that a container looks up. */
  nameGrants(container: Container): readonly NameGrant[];
}

/** The numbers of one network have so many bits, after those of the network's own number. */
const numberBits = 22;
/** How many networks of one host can have policies. */
export const mostNetworks = 2 ** (32 - numberBits) - 1;

/** Returns the objects that enforce a network's policies on this host. It needs nothing but its argument. */
export function planPolicies(scene: PolicyScene): PolicyPlan {
  const { policies, endpoints } = scene;
  const parts = new Map<string, readonly KernelObject[]>();
  const groups = new NumberedGroups(scene.number);
  const further = furtherAddressesOf(scene);
  const closures = new Set<Closure>();
  const closed = endpoints.map((endpoint) => {
    const own = directions.flatMap((direction) => {
      const closure = closureOf(policies, endpoint, direction);
      if (closure !== undefined) closures.add(closure);
      return closure === undefined ? [] : [[direction, closure] as const];
    });
    return new Map<Direction, Closure>(own);
  });

  for (const closure of [...closures].sort((a, b) => (a.key < b.key ? -1 : 1)))
    parts.set(`ports of ${closure.key}`, portElements(grantsOf(closure), groups));
  parts.set(
    "proxied ports",
    scene.proxied.flatMap((port) => proxiedElements(policies, port, groups)),
  );
  for (const [number, { ranges }] of groups.all())
    if (ranges.length > 0)
      parts.set(
        `addresses of ${number}`,
        ranges.map((range) => rangeElement(number, range)),
      );

  const groupsWith = groups.byLabels();
  for (const [at, endpoint] of endpoints.entries()) {
    const { id, labels, ports } = endpoint;
    const { ranges, floating } = further.get(id) ?? { ranges: [], floating: [] };
    const own = closed[at] ?? new Map<Direction, Closure>();
    const addresses = [...endpoint.addresses, ...floating];
    // Docker's gateway bridge belongs to no network, so a container is no peer by its address there.
    const judged = [...addresses, ...ports.slice(1).flatMap((port) => port.addresses)];
    parts.set(
      `guard of ${id}`,
      ports.flatMap((port, nth) => guardElements(port, nth === 0 ? ranges : [])),
    );
    parts.set(`endpoint ${id}`, [
      ...[...own].flatMap(([direction, closure]) => {
        const data = [groups.numberOf(grantsOf(closure).onAllPorts)];
        return judged.map((address) => element(`${direction}${familyOf(address)}`, [address], { data }));
      }),
      ...(own.has("ingress") ? [] : ports.map(openPort)),
      ...groupsWith(labels).flatMap((group) =>
        addresses.map((address) => element(`peers${familyOf(address)}`, [group, address])),
      ),
    ]);
  }
  parts.set("network", networkObjects(scene, further.size > 0));

  return {
    parts,
    nameGrants(container) {
      const closure = closureOf(policies, container, "egress");
      if (closure === undefined || !closures.has(closure)) return [];
      const { onAllPorts, onSomePorts } = grantsOf(closure);
      const named = [...new Set([onAllPorts, ...onSomePorts.map(({ group }) => group)])].filter(
        ({ patterns }) => patterns.length > 0,
      );
      return named.map((group) => ({ group: groups.numberOf(group), patterns: group.patterns }));
    },
  };
}

function networkObjects(
  { bridges, subnets, isOverlay }: PolicyScene,
  hasRouter: boolean,
): readonly KernelObject[] {
  return [
    policyTable,
    ...guardNetwork(subnets),
    ...bridges.map((bridge) => element("bridges", [bridge])),
    ...subnets.map((subnet) => element(`subnets${familyOf(subnet)}`, [subnet])),
    ...(hasRouter && !isOverlay ? [element("routers", bridges.slice(0, 1))] : []),
  ];
}

function guardElements(port: GuardedPort, further: readonly PrefixRange[]): readonly KernelObject[] {
  return [
    ...guardPort(port, further),
    ...port.addresses.map((address) => element(`same${familyOf(address)}`, [address, address])),
  ];
}

/** Single ports stay out of the map of ranges, whose lookups get slower with its size. */
function portElements({ onAllPorts, onSomePorts }: Grants, groups: NumberedGroups): readonly KernelObject[] {
  const closure = groups.numberOf(onAllPorts);
  return onSomePorts.map(({ ports: { protocol, from, to }, group }) => {
    const data = [groups.numberOf(group)];
    return from === to
      ? element("ports", [closure, protocol, from], { data })
      : element("ranges", [closure, protocol, { from, to }], { data });
  });
}

function rangeElement(group: number, range: PrefixRange): KernelObject {
  const { family, first, last } = range;
  return first === last
    ? element(`peers${family}`, [group, addressFromBigInt(family, first)])
    : element(`blocks${family}`, [group, keyPartOf(range)]);
}

/** The proxy may lead a client to any of the servers. So it takes nobody while their rules for the port differ. */
function proxiedElements(
  policies: readonly Policy[],
  { family, hostAddress, hostPort, port, servers }: ProxiedPort,
  groups: NumberedGroups,
): readonly KernelObject[] {
  const closures = new Set(servers.flatMap((server) => closureOf(policies, server, "ingress") ?? []));
  // A task whose labels are still unknown gets no clients, and must not close the port for the other tasks.
  const known = [...closures].filter((closure) => closure.policies.length > 0 || servers.length === 1);
  const [first, ...others] = known.map((closure) => groupOn(closure, port));
  if (first === undefined) return [];
  const group = others.every(({ key }) => key === first.key)
    ? first
    : groupOn({ key: "", policies: [], rules: [] }, port);
  const [key, data] = [[port.protocol, hostPort], [groups.numberOf(group)]];
  return [
    hostAddress === undefined
      ? element(`any${family}`, key, { data })
      : element(`proxied${family}`, [hostAddress, ...key], { data }),
  ];
}

/**
 * Returns what each container may use of its further addresses. No subnet gives it a part of its own network. But it can have single
 * addresses of the network that no endpoint has. Such a floating address counts as an address of the first container that may use it.
 */
function furtherAddressesOf({ endpoints, subnets }: PolicyScene) {
  const found = new Map<
    Id,
    { readonly ranges: readonly PrefixRange[]; readonly floating: readonly IpAddress[] }
  >();
  const asking = endpoints.filter(({ further }) => further.length > 0);
  const given = new Set(asking.length === 0 ? [] : endpoints.flatMap(({ addresses }) => addresses));
  const counted = new Set<IpAddress>();
  for (const { id, further } of asking) {
    const isFree = (address: IpAddress) =>
      !given.has(address) && subnets.some((subnet) => contains(subnet, address));
    const singles = further.filter((prefix) => sizeOf(prefix) === 1n && isFree(addressPart(prefix)));
    const floating = [...new Set(singles.map(addressPart))].filter((address) => !counted.has(address));
    for (const address of floating) counted.add(address);
    found.set(id, {
      ranges: merged([...without(further.map(rangeOf), subnets.map(rangeOf)), ...singles.map(rangeOf)]),
      floating,
    });
  }
  return found;
}

/** Gives each group of a network a number. It follows from the group's key, so it outlasts changes of other groups, and restarts. */
class NumberedGroups {
  readonly #first: number;
  readonly #numbers = new Map<string, number>();
  readonly #groups = new Map<number, PeerGroup>();

  constructor(network: number) {
    this.#first = network * 2 ** numberBits;
  }

  numberOf(group: PeerGroup): number {
    const known = this.#numbers.get(group.key);
    if (known !== undefined) return known;
    let number = group.hash;
    while (this.#groups.has(this.#first + (number % 2 ** numberBits))) number++;
    number = this.#first + (number % 2 ** numberBits);
    this.#numbers.set(group.key, number);
    this.#groups.set(number, group);
    return number;
  }

  all(): Iterable<readonly [number, PeerGroup]> {
    return this.#groups;
  }

  /** Returns a function that finds the numbers of a container's groups, without a look at each group. */
  byLabels(): (labels: LabelDigests | undefined) => readonly number[] {
    const byFirstDigest = new Map<string, (readonly [LabelDigests, number])[]>();
    for (const [number, { selectors }] of this.#groups)
      for (const selector of selectors) {
        const [first = ""] = split(selector);
        const others = byFirstDigest.get(first) ?? [];
        byFirstDigest.set(first, others);
        others.push([selector, number]);
      }
    return (labels) => {
      const candidates = ["", ...split(labels ?? "")].flatMap((digest) => byFirstDigest.get(digest) ?? []);
      return [
        ...new Set(candidates.filter(([selector]) => selects(selector, labels)).map(([, number]) => number)),
      ];
    };
  }
}
