// The records of networks and containers, as policies see them.

import { meshPortsOf } from "../../balancer/index.ts";
import { addressPart, contains, type Id, type IpAddress, isNodeMac, type Prefix } from "../../core/index.ts";
import {
  type Container,
  digestsOf,
  furtherAddresses,
  once,
  type Policy,
  type Port,
} from "../../policy/index.ts";
import type { CnmContext } from "../context.ts";
import type {
  EndpointRecord,
  NetworkRecord,
  PolicyRecord,
  RemoteRecord,
  SandboxRecord,
} from "../records/records.ts";
import type { LocalMember, Member } from "./member.ts";

/** Returns the policies that a network has. A proposed change has other ones than the records. */
export type PoliciesOf = (network: NetworkRecord) => readonly Policy[];

const noPolicies: readonly Policy[] = [];

/** Returns the record of a network's policies. */
export function policyRecordOf(
  { tables }: CnmContext,
  { name, scope }: NetworkRecord,
): PolicyRecord | undefined {
  for (const record of tables.policies.all())
    if (record.network === name && record.scope === scope) return record;
  return undefined;
}

/** Returns the policies as the records have them. */
export function recordedPolicies(context: CnmContext): PoliciesOf {
  return (network) => policyRecordOf(context, network)?.policies ?? noPolicies;
}

/** Whether an address is in one of a network's subnets. */
export function isIn({ pools }: NetworkRecord, address: IpAddress): boolean {
  return pools.some(({ pool }) => contains(pool, address));
}

/** Returns a sandbox's name and labels as digests. */
export const containerOf = once(
  ({ containerId, labels }: SandboxRecord): Container => ({
    labels: labels && digestsOf({ container: containerId, labels: labels.given }),
    imageLabels: labels && digestsOf({ labels: labels.ofImage }),
  }),
);

/** Returns the addresses that the operator allows a sandbox besides its own. A wrong label allows none; see gaps.ts. */
export function furtherOf({ labels }: SandboxRecord): readonly Prefix[] {
  try {
    return furtherAddresses(labels?.given ?? {});
  } catch {
    return [];
  }
}

/** Records never change, so the same records give the same member. The plans then know that it needs no new elements. */
const localMember = once((endpoint: EndpointRecord) =>
  once((sandbox: SandboxRecord): LocalMember => {
    const addresses = endpoint.addresses.map(({ address }) => addressPart(address));
    return {
      id: endpoint.id,
      name: sandbox.containerId,
      addresses,
      ...containerOf(sandbox),
      local: { endpoint, sandbox },
    };
  }),
);
const remoteMember = once(
  ({ id, names: [name = ""], addresses, labels, node }: RemoteRecord): Member => ({
    id,
    name,
    addresses,
    labels,
    node,
  }),
);

/** Returns this host's containers on a network, also those that are leaving it. */
export function localMembers({ tables }: CnmContext, network: Id): readonly LocalMember[] {
  const members = [];
  for (const endpoint of tables.endpoints.all()) {
    const { join } = endpoint;
    const sandbox =
      endpoint.network === network && join?.answer !== undefined
        ? tables.sandboxes.get(join.sandbox)
        : undefined;
    if (sandbox !== undefined) members.push(localMember(endpoint)(sandbox));
  }
  return members;
}

/** Returns the ports of a container on a network to which the routing mesh leads. */
export function meshedPorts({ tables }: CnmContext, endpoint: EndpointRecord): readonly Port[] {
  const { backend } = endpoint.join ?? {};
  const service = backend && tables.services.get(backend.service);
  return service?.network === endpoint.network
    ? meshPortsOf(service).map(({ protocol, port }) => ({ protocol, number: port }))
    : [];
}

/** Returns the containers of other hosts on a network. Without its labels, only a backend counts: this host may lead clients to it. */
export function remoteMembers({ tables }: CnmContext, network: Id): readonly Member[] {
  return tables.remotes
    .of(network)
    .filter(
      ({ labels, backend, macAddress }) =>
        (labels ?? backend) !== undefined && !(macAddress && isNodeMac(macAddress)),
    )
    .map(remoteMember);
}
