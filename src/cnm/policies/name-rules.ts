import { addressPart, familyOf, type IpAddress, isLoopback } from "../../core/index.ts";
import type { NameRules } from "../../dns/index.ts";
import { parseResolvConf } from "../../facts/index.ts";
import { hostNetns } from "../../kernel/index.ts";
import { closureOf, decide, enforced, namesOf } from "../../policy/index.ts";
import { attachmentsOf, type CnmContext } from "../context.ts";
import type { NetworkRecord, SandboxRecord } from "../records/records.ts";
import type { Member } from "./member.ts";
import { containerOf, isIn, localMembers, type PoliciesOf, remoteMembers } from "./members.ts";

const dnsPort = { protocol: "udp", number: 53 } as const;

/**
 * Returns which names of the outside weft's resolver looks up for a sandbox. It looks up all if the sandbox could ask one of its name
 * servers by itself, through any of its networks. Otherwise it looks up those that the rules name.
 */
export function nameRulesOf(context: CnmContext, sandbox: SandboxRecord, policiesOf: PoliciesOf): NameRules {
  const container = containerOf(sandbox);
  const networks = attachmentsOf(context, sandbox.id).map(({ network }) => network);
  const outward = networks.filter(({ internal }) => !internal);
  // A sandbox without a way out has a name server only if its engine or its user has given it one.
  const ways = outward.length > 0 ? outward : networks;
  const closures = ways.map((network) => closureOf(enforced(policiesOf(network)), container, "egress"));
  const patterns = [...new Set(closures.flatMap((closure) => (closure ? namesOf(closure) : [])))];
  const decision = (network: NetworkRecord, address: IpAddress) => {
    const own = sandboxAddress(context, sandbox, network, address);
    const server = { address, container: memberAt(context, network, address) };
    return decide(enforced(policiesOf(network)), { address: own, container }, server, dnsPort);
  };
  const mayAsk = (network: NetworkRecord) =>
    nameServersOf(sandbox).some((address) => decision(network, address).egress.ruling === "allowed");
  if (closures.includes(undefined) || ways.some(mayAsk)) {
    const isWatched = networks.some(({ id }) => context.policyState.watchers.has(id));
    return { patterns, others: isWatched ? "forward and report" : "forward" };
  }
  // The resolver asks the user's servers from within the sandbox, where the policies would drop its queries too.
  // But the host reaches every container, so it must not ask one that the sandbox could not reach for other reasons.
  const takesQueries = (address: IpAddress) => {
    // On an exposed network the host reaches a VIP, and no rule would judge the task behind it.
    if ([...context.tables.services.all()].some(({ vips }) => vips.includes(address))) return false;
    const home = [...context.tables.networks.all()].find((network) => isIn(network, address));
    return (
      home === undefined || (networks.includes(home) && decision(home, address).ingress.ruling !== "denied")
    );
  };
  const servers = sandbox.dns.filter(takesQueries).map((address) => ({ address, netns: hostNetns }));
  const isAskedByHost =
    patterns.length > 0 && outward.length > 0 && servers.length > 0 && !sandbox.dns.some(isLoopback);
  return {
    patterns,
    others: container.labels === undefined ? "wait" : "refuse",
    ...(isAskedByHost && { servers }),
  };
}

function nameServersOf({
  dns,
  handover,
  machines = [],
  hostResolvConf,
}: SandboxRecord): readonly IpAddress[] {
  if (dns.length > 0) return dns;
  // Of a container of Docker, weft knows the addresses of --dns only among its machines.
  return [
    ...(handover ? machines : []),
    ...parseResolvConf(hostResolvConf).nameservers.map(({ address }) => address),
  ];
}

/** Returns the address from which a sandbox would call a server on one of its networks. */
function sandboxAddress(
  { tables }: CnmContext,
  { id }: SandboxRecord,
  network: NetworkRecord,
  server: IpAddress,
): IpAddress | undefined {
  const { addresses = [] } = tables.endpointsIn(id).find((one) => one.network === network.id) ?? {};
  return addresses
    .map(({ address }) => addressPart(address))
    .find((one) => familyOf(one) === familyOf(server));
}

function memberAt(context: CnmContext, network: NetworkRecord, address: IpAddress): Member | undefined {
  const { id } = network;
  if (!isIn(network, address)) return undefined;
  return [...localMembers(context, id), ...remoteMembers(context, id)].find(({ addresses }) =>
    addresses.includes(address),
  );
}
