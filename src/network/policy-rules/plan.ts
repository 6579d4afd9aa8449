import { familyOf, type IpAddress, memoize, type PrefixRange } from "../../core/index.ts";
import type { KernelObject } from "../../linux/kernel/index.ts";
import { matches } from "./decide.ts";
import { usableAddresses } from "./extra-addresses.ts";
import { grantsOf } from "./grants.ts";
import type { PolicyContainer } from "./labels.ts";
import type { PolicyEndpoint, PolicyInput } from "./plan-input.ts";
import { planRules, type RulesPlan } from "./plan-rules.ts";
import type { Policy } from "./policy.ts";
import { isWithin, toNumericAddress } from "./ranges.ts";
import { directions, isolationOf } from "./rules.ts";
import { guardNetwork, guardPort, openPort } from "./source-guard.ts";
import { element, policySection } from "./tables.ts";

/** DNS patterns and the peer group that their resolved addresses are added to. */
interface NameGrant {
  readonly group: number;
  readonly patterns: readonly string[];
}

export interface PolicyPlan {
  /** Kernel objects, split into parts with stable names so that a change touches only affected parts. */
  readonly parts: ReadonlyMap<string, readonly KernelObject[]>;
  /** Returns the peer groups that should receive the results of a container's DNS lookups. */
  nameGrants(container: PolicyContainer): readonly NameGrant[];
}

/** Computes the kernel objects that enforce a network's policies on this host. Pure function. */
export function planPolicies(input: PolicyInput): PolicyPlan {
  const { policies, endpoints } = input;
  const rules = planRules(input);
  const usable = usableAddresses(input);
  const parts = new Map(rules.parts);
  parts.set("network", networkObjects(input, usable.size > 0));

  const known = knownMemberships(rules);
  for (const endpoint of endpoints) {
    const extra = usable.get(endpoint.id);
    parts.set(
      `guard of ${endpoint.id}`,
      extra === undefined ? plainGuard(endpoint) : guardElements(endpoint, extra.ranges),
    );
    const membership =
      known.get(endpoint) ?? memberElements(policies, rules, endpoint, extra?.floating ?? []);
    if (extra === undefined) known.set(endpoint, membership);
    parts.set(`endpoint ${endpoint.id}`, membership);
  }

  const nameGrants = (container: PolicyContainer) => {
    const isolation = isolationOf(policies, container, "egress");
    if (isolation === undefined || !rules.isolations.has(isolation)) return [];
    const { onAllPorts, onSomePorts } = grantsOf(isolation);
    const groups = new Set(
      [onAllPorts, ...onSomePorts.map(({ group }) => group)].filter(({ patterns }) => patterns.length > 0),
    );
    return [...groups].map((group) => ({ group: rules.groups.numberOf(group), patterns: group.patterns }));
  };
  return { parts, nameGrants };
}

/** Cached so that adding one container does not recompute the memberships of all the others. */
const knownMemberships = memoize((_: RulesPlan) => new WeakMap<PolicyEndpoint, readonly KernelObject[]>());
const plainGuard = memoize((endpoint: PolicyEndpoint) => guardElements(endpoint, []));

/** Returns the nftables elements that isolate a container and add it to its peer groups. */
function memberElements(
  policies: readonly Policy[],
  { groups, groupsWith }: RulesPlan,
  endpoint: PolicyEndpoint,
  floating: readonly IpAddress[],
): readonly KernelObject[] {
  const { labels, ports } = endpoint;
  const addresses = [...endpoint.addresses, ...floating];
  // Containers without a policy share Docker's gateway bridge and can spoof addresses on it, so selectors
  // never match on gateway bridge addresses.
  const onGateway = ports.slice(1).flatMap((port) => port.addresses);
  const enforcedOn = [...addresses, ...onGateway];
  return [
    ...directions.flatMap((direction) => {
      const isolation = isolationOf(policies, endpoint, direction);
      if (isolation === undefined) return direction === "ingress" ? ports.map(openPort) : [];
      const data = [groups.numberOf(grantsOf(isolation).onAllPorts)];
      return enforcedOn.map((address) => element(`${direction}${familyOf(address)}`, [address], { data }));
    }),
    ...groupsWith(labels).flatMap((group) =>
      addresses.map((address) => element(`peers${familyOf(address)}`, [group, address])),
    ),
    ...onGateway.flatMap((address) => exceptedElements(groups, address, endpoint)),
  ];
}

/**
 * Stops a container from evading an `except` entry by using its address on Docker's gateway bridge. Returns
 * the elements that exclude that `address` from the affected peer groups.
 */
function exceptedElements(
  groups: RulesPlan["groups"],
  address: IpAddress,
  { addresses: networkAddresses }: PolicyEndpoint,
): readonly KernelObject[] {
  const [point, end] = [toNumericAddress(address), { address, networkAddresses }];
  return [...groups.all()]
    .filter(([, { ranges, peers }]) => isWithin(ranges, point) && !peers.some((peer) => matches(peer, end)))
    .map(([group]) => element(`excepted${familyOf(address)}`, [group, address]));
}

function guardElements({ ports }: PolicyEndpoint, extra: readonly PrefixRange[]): readonly KernelObject[] {
  return ports.flatMap((port, nth) => [
    ...guardPort(port, nth === 0 ? extra : []),
    // Exempt router containers from the ICMP check, since they send errors about traffic they forward.
    ...(extra.length > 0 ? [] : port.addresses).map((address) =>
      element(`same${familyOf(address)}`, [address, address]),
    ),
  ]);
}

function networkObjects(
  { bridges, subnets, isOverlay, meshed }: PolicyInput,
  hasRouter: boolean,
): readonly KernelObject[] {
  return [
    policySection,
    ...guardNetwork(subnets),
    ...bridges.map((bridge) => element("bridges", [bridge])),
    ...subnets.map((subnet) => element(`protected${familyOf(subnet)}`, [subnet])),
    ...(hasRouter && !isOverlay ? bridges.slice(0, 1).map((bridge) => element("routers", [bridge])) : []),
    ...meshed.map(({ address, port }) =>
      element(`meshed${familyOf(address)}`, [address, port.protocol, port.number]),
    ),
  ];
}
