// Compiles policy rules into nftables elements. The result is cached, and is reused as containers start and
// stop unless the combinations of policies in use change.

import { addressFromBigInt, type PrefixRange } from "../../core/index.ts";
import type { KernelObject } from "../../linux/kernel/index.ts";
import { type Grants, grantsOf, groupOn, type PeerGroup } from "./grants.ts";
import type { LabelDigests } from "./labels.ts";
import { NumberedGroups } from "./numbered-groups.ts";
import type { PolicyInput, ProxiedPort } from "./plan-input.ts";
import type { Policy } from "./policy.ts";
import { keyPartOf } from "./ranges.ts";
import { directions, type Isolation, isolationOf } from "./rules.ts";
import { element } from "./tables.ts";

export interface RulesPlan {
  readonly isolations: ReadonlySet<Isolation>;
  readonly parts: ReadonlyMap<string, readonly KernelObject[]>;
  readonly groups: NumberedGroups;
  /** Returns the numbers of the peer groups that a container belongs to. */
  readonly groupsWith: (labels: LabelDigests | undefined) => readonly number[];
}

/** Cached because every container start needs the plan and a network can have 10,000 rules. */
const lastPlans = new WeakMap<readonly Policy[], { readonly key: string; readonly plan: RulesPlan }>();

/** Builds the nftables port and address elements for rules that apply to at least one container. */
export function planRules({ number, policies, endpoints, proxied }: PolicyInput): RulesPlan {
  const isolations = new Set<Isolation>();
  for (const endpoint of endpoints)
    for (const direction of directions) {
      const isolation = isolationOf(policies, endpoint, direction);
      if (isolation !== undefined) isolations.add(isolation);
    }
  const sorted = [...isolations].sort((a, b) => (a.key < b.key ? -1 : 1));
  const closedPorts = proxied.flatMap((port) => {
    const group = clientsOf(policies, port);
    return group === undefined ? [] : { ...port, servers: [], group };
  });
  const key = JSON.stringify([
    number,
    sorted.map((one) => one.key),
    closedPorts.map((port) => ({ ...port, group: port.group.key })),
  ]);
  const last = lastPlans.get(policies);
  if (last?.key === key) return last.plan;

  const groups = new NumberedGroups(number);
  const parts = new Map<string, readonly KernelObject[]>();
  for (const isolation of sorted)
    parts.set(`ports of ${isolation.key}`, portElements(grantsOf(isolation), groups));
  parts.set(
    "proxied ports",
    closedPorts.map((port) => proxiedElement(port, groups.numberOf(port.group))),
  );
  parts.set(
    "addresses",
    [...groups.all()].flatMap(([group, { ranges }]) => ranges.map((range) => rangeElement(group, range))),
  );
  const plan = { isolations, parts, groups, groupsWith: groups.byLabels() };
  lastPlans.set(policies, { key, plan });
  return plan;
}

/** Single ports get their own map because lookups in the range map slow down as it grows. */
function portElements({ onAllPorts, onSomePorts }: Grants, groups: NumberedGroups): readonly KernelObject[] {
  const isolation = groups.numberOf(onAllPorts);
  return onSomePorts.map(({ ports: { protocol, from, to }, group }) => {
    const data = [groups.numberOf(group)];
    return from === to
      ? element("ports", [isolation, protocol, from], { data })
      : element("ranges", [isolation, protocol, { from, to }], { data });
  });
}

function rangeElement(group: number, range: PrefixRange): KernelObject {
  const { family, first, last } = range;
  return first === last
    ? element(`peers${family}`, [group, addressFromBigInt(family, first)])
    : element(`blocks${family}`, [group, keyPartOf(range)]);
}

/**
 * Returns the peers allowed on a proxied port. If the backends have different rules for the port, all clients
 * are denied, because the proxy may pick any backend.
 */
function clientsOf(
  policies: readonly Policy[],
  { port, oldPorts = [], servers }: ProxiedPort,
): PeerGroup | undefined {
  const isolations = new Set(servers.flatMap((server) => isolationOf(policies, server, "ingress") ?? []));
  // A task whose labels are not yet known receives no traffic, so it must not block the port for the other
  // tasks.
  const known = [...isolations].filter(
    (isolation) => isolation.policies.length > 0 || servers.every(({ labels }) => labels === undefined),
  );
  const ports = [port, ...oldPorts.map((number) => ({ ...port, number }))];
  const [first, ...others] = known.flatMap((isolation) => ports.map((one) => groupOn(isolation, one)));
  return others.every(({ key }) => key === first?.key)
    ? first
    : groupOn({ key: "", policies: [], rules: [] }, port);
}

function proxiedElement({ family, hostAddress, hostPort, port }: ProxiedPort, group: number): KernelObject {
  const [key, data] = [[port.protocol, hostPort], [group]];
  return hostAddress === undefined
    ? element(`any${family}`, key, { data })
    : element(`proxied${family}`, [hostAddress, ...key], { data });
}
