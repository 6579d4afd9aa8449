import { type AllowedPorts, allowedPorts, commonPorts } from "./decide.ts";
import { type Example, endsOf, examplesOf, type NamedContainer } from "./examples.ts";
import { type Policy, type PolicyPeer, peersOf } from "./policy.ts";

/** A matrix row or column: peers that the policies treat identically. */
export interface MatrixGroup {
  readonly kind: "containers" | "addresses" | "name" | "external";
  readonly members: readonly string[];
}

/** A reachability matrix. `ports[client][server]` is undefined if neither side is a container. */
export interface Matrix {
  readonly groups: readonly MatrixGroup[];
  readonly ports: readonly (readonly (AllowedPorts | undefined)[])[];
}

/** Computes reachability among containers, the policies' CIDRs and DNS names, and all other hosts. */
export function matrixOf(
  policies: readonly Policy[],
  containers: readonly NamedContainer[],
  maxGroups: number,
): Matrix {
  const external = new Map<string, MatrixGroup & { readonly ends: readonly Example[] }>();
  for (const { peer } of policies.flatMap(peersOf)) {
    const name = externalName(peer);
    if (name !== undefined && !external.has(name) && external.size < maxGroups)
      external.set(name, {
        kind: peer.dns ? "name" : "addresses",
        members: [name],
        ends: endsOf(policies, peer, []),
      });
  }
  const groups = [
    ...examplesOf(policies, containers)
      .map(
        (example) => ({ kind: "containers", members: example.members.toSorted(), ends: [example] }) as const,
      )
      .sort((a, b) => String(a.members).localeCompare(String(b.members))),
    ...external.values(),
    { kind: "external", members: ["outside"], ends: [{ members: [] }] } as const,
  ].slice(0, maxGroups);
  const ports = groups.map((from) =>
    groups.map((to) => {
      if (from.kind === "name" || (from.kind !== "containers" && to.kind !== "containers")) return undefined;
      return from.ends
        .flatMap((client) => to.ends.map((server) => allowedPorts(policies, client, server)))
        .reduce(commonPorts, "all");
    }),
  );
  return { groups: groups.map(({ kind, members }) => ({ kind, members })), ports };
}

function externalName({ cidr, except = [], dns }: PolicyPeer): string | undefined {
  return dns ?? (except.length === 0 ? cidr : `${cidr} except ${except.join(" ")}`);
}
