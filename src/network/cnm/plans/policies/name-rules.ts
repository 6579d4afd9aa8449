import { addressPart, familyOf, type IpAddress, isLoopback } from "../../../../core/index.ts";
import { parseResolvConf } from "../../../../linux/facts/index.ts";
import { hostNetns } from "../../../../linux/kernel/index.ts";
import type { NameRules } from "../../../dns/index.ts";
import { decide, enforced, isolationOf, namesOf } from "../../../policy-rules/index.ts";
import { attachmentsOf } from "../../records/lookups.ts";
import type { NetworkRecord, SandboxRecord } from "../../records/records.ts";
import type { PlanView } from "../view.ts";
import type { NetworkMember } from "./member.ts";
import { containerOf, inNetwork, localMembers, type PoliciesOf, remoteMembers } from "./members.ts";

const dnsPort = { protocol: "udp", number: 53 } as const;

/**
 * Returns the DNS filtering rules for a sandbox. If its policies allow direct access to an upstream DNS
 * server, it can resolve any external name. Otherwise, it can only resolve the names in its egress rules.
 */
export function nameRulesOf(view: PlanView, sandbox: SandboxRecord, policiesOf: PoliciesOf): NameRules {
  const container = containerOf(sandbox);
  const networks = attachmentsOf(view, sandbox.id).map(({ network }) => network);
  const external = networks.filter(({ internal }) => !internal);
  // Fall back to internal networks, where the engine or user may have configured a DNS server.
  const paths = external.length > 0 ? external : networks;
  const isolations = paths.map((network) => isolationOf(enforced(policiesOf(network)), container, "egress"));
  const patterns = [...new Set(isolations.flatMap((isolation) => (isolation ? namesOf(isolation) : [])))];
  const decision = (network: NetworkRecord, address: IpAddress) => {
    const source = sandboxAddress(view, sandbox, network, address);
    const server = { address, container: memberAt(view, network, address) };
    return decide(enforced(policiesOf(network)), { address: source, container }, server, dnsPort);
  };
  const canQuery = (network: NetworkRecord) =>
    nameServersOf(sandbox).some((address) => decision(network, address).egress.ruling === "allowed");
  if (isolations.includes(undefined) || paths.some(canQuery)) {
    const isWatched = networks.some(({ id }) => view.policyState.watchers.has(id));
    return { patterns, others: isWatched ? "forward and report" : "forward" };
  }
  // Query user-configured DNS servers from the host, because egress policies would drop queries sent from
  // inside the sandbox. The host can reach every container, so exclude servers that wouldn't accept this
  // sandbox's traffic.
  const acceptsQueries = (address: IpAddress) => {
    // Never query a VIP from the host, since that would bypass the backend task's ingress policies.
    if ([...view.tables.services.all()].some(({ vips }) => vips.includes(address))) return false;
    const home = [...view.tables.networks.all()].find((network) => inNetwork(network, address));
    return (
      home === undefined || (networks.includes(home) && decision(home, address).ingress.ruling !== "denied")
    );
  };
  const servers = sandbox.dns.filter(acceptsQueries).map((address) => ({ address, netns: hostNetns }));
  const queryFromHost =
    patterns.length > 0 && external.length > 0 && servers.length > 0 && !sandbox.dns.some(isLoopback);
  return {
    patterns,
    others: container.labels === undefined ? "wait" : "refuse",
    ...(queryFromHost && { servers }),
  };
}

function nameServersOf({
  dns,
  handover,
  configuredHosts = [],
  hostResolvConf,
}: SandboxRecord): readonly IpAddress[] {
  if (dns.length > 0) return dns;
  // For Docker containers, the --dns addresses are only recorded in `configuredHosts`.
  return [
    ...(handover ? configuredHosts : []),
    ...parseResolvConf(hostResolvConf).nameservers.map(({ address }) => address),
  ];
}

/** Returns the source address that a sandbox would use to reach `server` over `network`. */
function sandboxAddress(
  { tables }: PlanView,
  { id }: SandboxRecord,
  network: NetworkRecord,
  server: IpAddress,
): IpAddress | undefined {
  const { addresses = [] } = tables.endpointsIn(id).find((one) => one.network === network.id) ?? {};
  return addresses
    .map(({ address }) => addressPart(address))
    .find((one) => familyOf(one) === familyOf(server));
}

function memberAt(view: PlanView, network: NetworkRecord, address: IpAddress): NetworkMember | undefined {
  const { id } = network;
  if (!inNetwork(network, address)) return undefined;
  return [...localMembers(view, id), ...remoteMembers(view, id)].find(({ addresses }) =>
    addresses.includes(address),
  );
}
