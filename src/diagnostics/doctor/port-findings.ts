import { defineFindings, type Finding } from "../../api/index.ts";
import { familyOf, type IpAddress, isLoopback } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { Sandbox } from "../../network/cnm/index.ts";
import { isUnspecified } from "../../network/ports/index.ts";

const finding = defineFindings({
  "published-ports/none-open": () => [
    "warning",
    "no published ports are open because the container's default route uses a network that does not publish ports",
    "connect the container to a non-internal bridge network with the highest gw-priority",
  ],
  "published-ports/address-missing": (a: { containers: readonly string[] }) => [
    "warning",
    `this address is not assigned to the host, but is used for ports published by ${a.containers.join(", ")}`,
    "add the address to an interface, and the ports will open immediately",
  ],
  "published-ports/policy-routed": (a: { table: number | undefined }) => [
    "warning",
    `a routing rule selects table ${a.table} for packets from this address, but replies from containers bypass it`,
    `mark incoming connections on this uplink. See "Multiple uplinks" in docs/reference/daemon.md`,
  ],
});

/** Checks that containers' published ports are reachable. */
export function portFindings(
  facts: Pick<HostFacts, "hostAddresses">,
  sandboxes: readonly Pick<Sandbox, "info" | "ports">[],
): readonly Finding[] {
  return [...sandboxes.flatMap(closedFindings), ...addressFindings(facts, sandboxes)];
}

/** Reports a container that requested published ports but has none open. */
function closedFindings(sandbox: Pick<Sandbox, "info" | "ports">): readonly Finding[] {
  const { containerId, ports, bindings, hostNetns } = sandbox.info();
  if (hostNetns || ports.length === 0 || bindings.length + sandbox.ports().length > 0) return [];
  return [finding("published-ports/none-open", containerId)];
}

/** Checks the host addresses that published ports are bound to. */
function addressFindings(
  facts: Pick<HostFacts, "hostAddresses">,
  sandboxes: readonly Pick<Sandbox, "info">[],
): readonly Finding[] {
  const publishers = new Map<IpAddress, Set<string>>();
  for (const { containerId, bindings } of sandboxes.map((sandbox) => sandbox.info()))
    for (const { hostAddress } of bindings)
      publishers.set(hostAddress, (publishers.get(hostAddress) ?? new Set()).add(containerId));
  const own = facts.hostAddresses();
  const isMissing = (one: IpAddress) =>
    !isUnspecified(one) && !isLoopback(one) && own.every(({ address }) => address !== one);
  const isPublished = (address: IpAddress) =>
    publishers.has(address) ||
    [...publishers.keys()].some((one) => isUnspecified(one) && familyOf(one) === familyOf(address));
  return [
    ...[...publishers]
      .filter(([address]) => isMissing(address))
      .map(([address, names]) =>
        finding("published-ports/address-missing", address, { containers: [...names] }),
      ),
    ...own
      .filter(({ address, table }) => table !== undefined && isPublished(address))
      .map(({ address, table }) => finding("published-ports/policy-routed", address, { table })),
  ];
}
