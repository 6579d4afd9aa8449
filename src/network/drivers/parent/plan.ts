import { addressPart } from "../../../core/index.ts";
import { type Effect, hostNetns, type KernelObject } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type { DriverEndpoint, DriverJoin, DriverNetwork } from "../contract.ts";
import { advertisedSysctls, ipv6Sysctls } from "../ipv6-sysctls.ts";
import type { DummyParent, ParentState, VlanParent } from "./parent.ts";
import type { EndpointKind } from "./parent-options.ts";

/** Plans a network's parent interface. All networks on the same parent share these objects. */
export function planParent(parent: ParentState): readonly Wanted[] {
  return parentObjects(parent).map((object) => ({ object }));
}

function parentObjects(parent: ParentState): readonly KernelObject[] {
  switch (parent.origin) {
    case "adopted":
      return [adoptedLink(parent.link)];
    case "dummy":
      return [{ ...ownLink(parent), spec: { type: "dummy" } }, ...upWithoutIpv6(parent)];
    case "created": {
      const { parent: lower, id } = parent.vlan;
      const alias = `weft VLAN ${id} of ${lower}`;
      const spec = { type: "vlan", parent: lower, id, protocol: "802.1Q" } as const;
      return [{ ...ownLink(parent), spec, alias }, ...upWithoutIpv6(parent), adoptedLink(lower)];
    }
  }
}

function adoptedLink(name: string): KernelObject {
  return { kind: "link", netns: hostNetns, name, spec: { type: "adopted" } };
}

function ownLink({ link: name, mtu }: VlanParent | DummyParent) {
  return { kind: "link", netns: hostNetns, name, mtu } as const;
}

/** Disables IPv6 so that the host doesn't pick up addresses and routes from routers on the link. */
function upWithoutIpv6({ link, mtu, ipv6Available }: VlanParent | DummyParent): readonly KernelObject[] {
  return [
    ...(ipv6Available ? ipv6Sysctls(hostNetns, link, false, mtu) : []),
    { kind: "up", netns: hostNetns, link },
  ];
}

/** Planning inputs shared by all of a network's endpoints. */
export interface EndpointPlanInit {
  readonly parent: ParentState;
  readonly ipv6Available: boolean;
  readonly hasRaMetric: boolean;
  readonly kind: EndpointKind;
  readonly mtu: number;
}

/** Plans an endpoint's link, which is created on the parent directly in the sandbox's namespace. */
export function planEndpointOnParent(
  network: DriverNetwork,
  endpoint: DriverEndpoint,
  { netns, ifname }: DriverJoin,
  init: EndpointPlanInit,
): readonly Wanted[] {
  const { parent, kind, mtu } = init;
  const mac = kind.ownMac ? endpoint.macAddress : undefined;
  const link: KernelObject = { kind: "link", netns, name: ifname, spec: kind.spec(parent.link), mtu, mac };
  const announce: Effect = {
    effect: "announce",
    netns,
    link: ifname,
    mac,
    addresses: endpoint.addresses.map((address) => addressPart(address)),
  };
  return [
    { object: link },
    ...endpointSysctls(network, netns, ifname, init).map((object) => ({ object })),
    ...endpoint.addresses.map((address) => ({
      object: { kind: "address", netns, link: ifname, address } satisfies KernelObject,
    })),
    // Announce the addresses once the link is up and they are reachable.
    { object: { kind: "up", netns, link: ifname }, effects: kind.layer2 ? [announce] : [] },
  ];
}

function endpointSysctls(
  network: DriverNetwork,
  netns: string,
  ifname: string,
  { ipv6Available, hasRaMetric, kind, mtu }: EndpointPlanInit,
): readonly KernelObject[] {
  if (!ipv6Available) return [];
  return acceptsRouterAdvertisements(network, kind)
    ? advertisedSysctls(netns, ifname, hasRaMetric)
    : ipv6Sysctls(netns, ifname, network.ipv6, mtu);
}

/** Whether sandboxes accept router advertisements. They don't if an IPv6 gateway is configured. */
export function acceptsRouterAdvertisements(
  { ipv6, internal, pools }: DriverNetwork,
  { layer2 }: Pick<EndpointKind, "layer2">,
): boolean {
  const hasGateway = pools.some(({ family, gateway }) => family === 6 && gateway !== undefined);
  return ipv6 && layer2 && !internal && !hasGateway;
}
