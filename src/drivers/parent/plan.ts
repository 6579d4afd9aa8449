import { addressPart } from "../../core/index.ts";
import { type Effect, hostNetns, type KernelObject } from "../../kernel/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import type { DriverEndpoint, DriverJoin, DriverNetwork } from "../contract.ts";
import { advertisedSysctls, ipv6Sysctls } from "../ipv6-sysctls.ts";
import type { DummyParent, MadeParent, ParentAnswer } from "./parent.ts";
import type { EndpointKind } from "./parent-options.ts";

/**
 * Returns the objects that the host must have for a network's parent; the first is the link itself. Networks on one
 * parent share these objects, which weft needs as long as one of the networks exists.
 */
export function planParent(parent: ParentAnswer): readonly Wanted[] {
  return parentObjects(parent).map((object) => ({ object }));
}

function parentObjects(parent: ParentAnswer): readonly KernelObject[] {
  switch (parent.origin) {
    case "adopted":
      return [adoptedLink(parent.link)];
    case "dummy":
      return [{ ...ownLink(parent), spec: { type: "dummy" } }, ...upWithoutIpv6(parent)];
    case "created": {
      const { parent: below, id } = parent.vlan;
      const alias = `weft VLAN ${id} of ${below}`;
      const spec = { type: "vlan", parent: below, id, protocol: "802.1Q" } as const;
      return [{ ...ownLink(parent), spec, alias }, ...upWithoutIpv6(parent), adoptedLink(below)];
    }
  }
}

function adoptedLink(name: string): KernelObject {
  return { kind: "link", netns: hostNetns, name, spec: { type: "adopted" } };
}

function ownLink({ link: name, mtu }: MadeParent | DummyParent) {
  return { kind: "link", netns: hostNetns, name, mtu } as const;
}

/** With IPv6, the host itself would take addresses and routes from routers on the link. */
function upWithoutIpv6({ link, mtu, ipv6Available }: MadeParent | DummyParent): readonly KernelObject[] {
  return [
    ...(ipv6Available ? ipv6Sysctls(hostNetns, link, false, mtu) : []),
    { kind: "up", netns: hostNetns, link },
  ];
}

/** The facts that all endpoints of a network share. */
export interface EndpointPlanInit {
  readonly parent: ParentAnswer;
  readonly ipv6Available: boolean;
  readonly ranksAdvertisedRoutes: boolean;
  readonly kind: EndpointKind;
  /** Bytes. */
  readonly mtu: number;
}

/** Returns the objects for an endpoint in a sandbox. Its link is created in the sandbox's namespace, on the parent. */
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
    // The addresses answer once the link is up, so they are announced then.
    { object: { kind: "up", netns, link: ifname }, effects: kind.onWire ? [announce] : [] },
  ];
}

function endpointSysctls(
  network: DriverNetwork,
  netns: string,
  ifname: string,
  { ipv6Available, ranksAdvertisedRoutes, kind, mtu }: EndpointPlanInit,
): readonly KernelObject[] {
  if (!ipv6Available) return [];
  return acceptsRouterAdvertisements(network, kind)
    ? advertisedSysctls(netns, ifname, ranksAdvertisedRoutes)
    : ipv6Sysctls(netns, ifname, network.ipv6, mtu);
}

/**
 * Returns true if sandboxes of the network take their IPv6 default route from routers on the wire. They do so unless the
 * user named an IPv6 gateway.
 */
export function acceptsRouterAdvertisements(
  { ipv6, internal, pools }: DriverNetwork,
  { onWire }: Pick<EndpointKind, "onWire">,
): boolean {
  const hasGateway = pools.some(({ family, gateway }) => family === 6 && gateway !== undefined);
  return ipv6 && onWire && !internal && !hasGateway;
}
