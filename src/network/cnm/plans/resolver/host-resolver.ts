import { hostResolver, type Id, interfaceAddress, parseIpv4, resolverLink } from "../../../../core/index.ts";
import { hostNetns, type KernelObject } from "../../../../linux/kernel/index.ts";
import type { OwnerId, ResourceObject, Wanted } from "../../../../linux/reconciler/index.ts";
import type { PlanView } from "../view.ts";
import { type ListenerSpec, listenerType, type ViewSpec } from "./resolver.ts";
import { hostResolverTable } from "./resolver-table.ts";

/** Owner ID of the DNS server that lets host processes resolve container names. */
export const hostResolverOwner: OwnerId = "host:exposed networks";

/** The resolver treats the host as just another sandbox. */
const host = "host" as Id; // resolver keys are opaque

/**
 * Plans the DNS server that lets host processes resolve names on exposed networks. Empty if no network is
 * exposed. The server has no upstreams, so queries cannot loop between it and the host's resolver.
 */
export function hostResolverPlan({ tables }: PlanView): readonly Wanted[] {
  const exposed = [...tables.networks.all()].filter((network) => network.exposed === true);
  if (exposed.length === 0) return [];
  const address = parseIpv4(hostResolver.address);
  const listener: ListenerSpec = { sandbox: host, netns: hostNetns, address, port: hostResolver.port };
  const view: ViewSpec = {
    sandbox: host,
    networks: exposed.map(({ id, name }) => ({ id, name })),
    links: [{ alias: hostResolver.name, address }],
  };
  const resources: readonly ResourceObject[] = [
    { kind: "resource", type: listenerType, id: host, spec: listener, within: [] },
    { kind: "resource", type: "dns-view", id: host, spec: view, within: [] },
  ];
  return [...resources, hostResolverTable(), ...linkForResolved()].map((object) => ({ object }));
}

/**
 * systemd-resolved only uses a per-domain DNS server on a link that has carrier and a global-scope address.
 * Use a veth pair, which keeps its carrier: a bridge without ports loses carrier when udev assigns its MAC
 * address, and some kernels have no dummy driver.
 */
function linkForResolved(): readonly KernelObject[] {
  const { name, peer, address } = resolverLink;
  const netns = hostNetns;
  return [
    { kind: "link", netns, name, spec: { type: "veth", peer: { netns, name: peer } } },
    { kind: "address", netns, link: name, address: interfaceAddress(parseIpv4(address), 32) },
    { kind: "up", netns, link: name },
    { kind: "up", netns, link: peer },
  ];
}
