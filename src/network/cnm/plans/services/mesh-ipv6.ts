// The IPv6 addresses that the routing mesh uses on an IPv4-only overlay. See drivers/overlay/mesh-ipv6.ts.

import {
  addressPart,
  defaultPrefix,
  type Id,
  type IpAddress,
  isIpv4,
  isNodeMac,
} from "../../../../core/index.ts";
import { identityOf, type KernelObject, type NetnsRef } from "../../../../linux/kernel/index.ts";
import type { Wanted } from "../../../../linux/reconciler/index.ts";
import { hasMeshIpv6, ipv6Sysctls, meshIpv6Address, supportsMeshIpv6 } from "../../../drivers/index.ts";
import { type Backend, planInboundOnlyIpv6 } from "../../../load-balancer/index.ts";
import { attachmentsOf, networkOf } from "../../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, RemoteRecord } from "../../records/records.ts";
import { gatewayFor } from "../default-route.ts";
import { disablesIpv6 } from "../disabled-ipv6.ts";
import { driverNetwork } from "../driver-views.ts";
import type { PlanView } from "../view.ts";

/** Returns an endpoint's addresses, plus the mesh's IPv6 address if it is a backend that needs one. */
export function withMeshAddress(
  network: Id,
  {
    addresses,
    backend,
  }: { readonly addresses: readonly IpAddress[]; readonly backend?: Backend | undefined },
): readonly IpAddress[] {
  return backend?.acceptsIpv6 === true ? withDerivedAddress(network, addresses) : addresses;
}

/** Returns the addresses at which this host reaches a remote container, or another host on the network. */
export function remoteAddresses(network: NetworkRecord, remote: RemoteRecord): readonly IpAddress[] {
  if (!hasMeshIpv6(network)) return remote.addresses;
  const isHost = remote.macAddress !== undefined && isNodeMac(remote.macAddress);
  return isHost ? withDerivedAddress(network.id, remote.addresses) : withMeshAddress(network.id, remote);
}

/** Adds the mesh's IPv6 address to the addresses of an IPv4-only endpoint. */
export function withDerivedAddress(network: Id, addresses: readonly IpAddress[]): readonly IpAddress[] {
  if (!addresses.every(isIpv4)) return addresses;
  return addresses.flatMap((ipv4) => [ipv4, addressPart(meshIpv6Address(network, ipv4))]);
}

/** Whether the mesh can deliver IPv6 packets to an endpoint, and get its replies. */
export function canReceiveIpv6(view: PlanView, endpoint: EndpointRecord): boolean {
  const network = networkOf(view, endpoint.network);
  const sandbox = endpoint.join && view.tables.sandboxes.get(endpoint.join.sandbox);
  if (sandbox === undefined || network.driver !== "overlay") return false;
  if (network.ipv6) return endpoint.join?.isIpv6Disabled !== true;
  // Docker disables IPv6 on every IPv4-only interface, so only the container's own setting counts.
  const isDisabled = disablesIpv6(view, { ...sandbox, handover: undefined }, endpoint);
  const repliesElsewhere = gatewayFor(attachmentsOf(view, sandbox.id), 6) !== undefined;
  // With br_netfilter, a reverse path filter sees other nodes' clients arrive on the bridge, and drops them.
  const isFiltered = view.otherFirewalls.chains.some(({ filtersReversePath }) => filtersReversePath);
  return supportsMeshIpv6(driverNetwork(network)) && !isDisabled && !repliesElsewhere && !isFiltered;
}

/** Higher than the kernel's default, so that a network with IPv6 of its own would take precedence. */
const routeMetric = 4096;

/** Adds the mesh's IPv6 address and return route to the plan of an endpoint's interface, if it needs them. */
export function withMeshInterface(
  plan: readonly Wanted[],
  network: NetworkRecord,
  { addresses: [own], join }: EndpointRecord,
  netns: NetnsRef,
): readonly Wanted[] {
  if (join?.backend?.acceptsIpv6 !== true || !supportsMeshIpv6(driverNetwork(network))) return plan;
  const [link, host] = [join.ifname, join.result?.hostAddresses?.[0]];
  if (own === undefined || host === undefined || link === "") return plan;
  const gateway = addressPart(meshIpv6Address(network.id, addressPart(host)));
  const objects: readonly KernelObject[] = [
    ...ipv6Sysctls(netns, link, true, undefined),
    { kind: "address", netns, link, address: meshIpv6Address(network.id, addressPart(own.address)) },
    { kind: "route", netns, link, destination: defaultPrefix(6), gateway, metric: routeMetric },
    planInboundOnlyIpv6(netns, link),
  ];
  const replaced = new Set(objects.map(identityOf));
  const kept = plan.filter(({ object }) => object.kind === "resource" || !replaced.has(identityOf(object)));
  return [...kept, ...objects.map((object) => ({ object }))];
}
