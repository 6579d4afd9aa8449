// Adapts network and container records for policy evaluation.

import {
  addressPart,
  contains,
  type Id,
  type IpAddress,
  isNodeMac,
  memoize,
  type Prefix,
} from "../../../../core/index.ts";
import { hasMeshIpv6, meshIpv6Subnet } from "../../../drivers/index.ts";
import { targetPortOf } from "../../../load-balancer/index.ts";
import {
  digestsOf,
  enforced,
  extraAddresses,
  type Policy,
  type PolicyContainer,
  type Port,
} from "../../../policy-rules/index.ts";
import type {
  EndpointRecord,
  NetworkRecord,
  PolicyRecord,
  RemoteRecord,
  SandboxRecord,
} from "../../records/records.ts";
import { activeAddresses } from "../disabled-ipv6.ts";
import { withMeshAddress } from "../services/mesh-ipv6.ts";
import type { PlanView } from "../view.ts";
import type { LocalMember, NetworkMember } from "./member.ts";

/** Looks up a network's policies, either as stored or as they would be after a proposed change. */
export type PoliciesOf = (network: NetworkRecord) => readonly Policy[];

const noPolicies: readonly Policy[] = [];

/** Returns a network's stored policy record, if any. */
export function policyRecordOf(
  { tables }: PlanView,
  { name, scope }: NetworkRecord,
): PolicyRecord | undefined {
  for (const record of tables.policies.all())
    if (record.network === name && record.scope === scope) return record;
  return undefined;
}

/** Returns a lookup function for the stored policies. */
export function recordedPolicies(view: PlanView): PoliciesOf {
  return (network) => policyRecordOf(view, network)?.policies ?? noPolicies;
}

/** Whether an address is in one of a network's subnets. */
export function inNetwork(network: NetworkRecord, address: IpAddress): boolean {
  return subnetsOf(network).some((subnet) => contains(subnet, address));
}

/** Returns a network's subnets, including the routing mesh's IPv6 subnet if it has one. */
export const subnetsOf = memoize((network: NetworkRecord): readonly Prefix[] => [
  ...network.pools.map(({ pool }) => pool),
  ...(hasMeshIpv6(network) ? [meshIpv6Subnet(network.id)] : []),
]);

/** Returns the hashed name and labels of a sandbox, which policy selectors match against. */
export const containerOf = memoize(
  ({ containerId, labels }: SandboxRecord): PolicyContainer => ({
    labels: labels && digestsOf({ container: containerId, labels: labels.given }),
    imageLabels: labels && digestsOf({ labels: labels.ofImage }),
  }),
);

/**
 * Parses a sandbox's allowed-addresses label. Returns an empty list if the label is invalid. Invalid labels
 * are reported by gaps.ts.
 */
export function extraAddressesOf({ labels }: SandboxRecord): readonly Prefix[] {
  try {
    return extraAddresses(labels?.given ?? {});
  } catch {
    return [];
  }
}

/** Memoized, so that unchanged records yield the same object and their rules aren't recomputed. */
const localMember = memoize((endpoint: EndpointRecord) =>
  memoize((sandbox: SandboxRecord): LocalMember => {
    const addresses = activeAddresses(endpoint).map(({ address }) => addressPart(address));
    return {
      id: endpoint.id,
      name: sandbox.containerId,
      addresses: withMeshAddress(endpoint.network, { addresses, backend: endpoint.join?.backend }),
      since: endpoint.join?.since,
      ...containerOf(sandbox),
      local: { endpoint, sandbox },
    };
  }),
);
/** Memoized like a local member. */
export const remoteMember = memoize(
  (remote: RemoteRecord): NetworkMember => ({
    id: remote.id,
    name: remote.names[0] ?? "",
    addresses: withMeshAddress(remote.network, remote),
    since: remote.learned ?? remote.since,
    silent: remote.silent,
    labels: remote.labels,
    node: remote.node,
  }),
);

/** Returns the local containers on a network, including those being disconnected. */
export function localMembers({ tables }: PlanView, network: Id): readonly LocalMember[] {
  const members = [];
  for (const endpoint of tables.endpointsOn(network)) {
    const sandbox = endpoint.join && tables.sandboxes.get(endpoint.join.sandbox);
    if (sandbox !== undefined) members.push(localMember(endpoint)(sandbox));
  }
  return members;
}

/** Returns the endpoint's ports that the routing mesh forwards to. */
export function meshedPorts({ tables }: PlanView, endpoint: EndpointRecord): readonly Port[] {
  const { backend } = endpoint.join ?? {};
  const service = backend && tables.services.get(backend.service);
  return service?.network === endpoint.network
    ? service.ports.map((port) => ({ protocol: port.protocol, number: targetPortOf(port, backend) }))
    : [];
}

/**
 * Returns the remote containers on a network. A container whose labels are unknown is included only if it is
 * a service backend, since this host may forward clients to it.
 */
export function remoteMembers({ tables }: PlanView, network: Id): readonly NetworkMember[] {
  return tables.remotesOn(network).filter(isMember).map(remoteMember);
}

/** Whether {@link remoteMembers} includes a remote endpoint. */
export function isMember({ labels, backend, macAddress }: RemoteRecord): boolean {
  return (labels ?? backend) !== undefined && !(macAddress && isNodeMac(macAddress));
}

/** Whether a network has policies whose rules this host's kernel can't load. */
export function isUnfiltered(view: PlanView, id: Id): boolean {
  const network = view.tables.networks.get(id);
  return (
    network !== undefined &&
    enforced(recordedPolicies(view)(network)).length > 0 &&
    view.facts.missingFeature("nftables policy") !== undefined
  );
}
