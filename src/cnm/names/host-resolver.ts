import { hostResolver, type Id, interfaceAddress, parseIpv4, resolverLink } from "../../core/index.ts";
import { hostNetns, type KernelObject } from "../../kernel/index.ts";
import type { HeldObject, OwnerId, Wanted } from "../../reconciler/index.ts";
import type { CnmContext } from "../context.ts";
import { type ListenerSpec, listenerType, type ViewSpec } from "./resolver.ts";

/** The owner of the objects that all exposed networks need together. */
export const hostResolverOwner: OwnerId = "host:exposed networks";

/** The resolver serves the host like one more sandbox. */
const host = "host" as Id; // the resolver only compares its keys

/**
 * Returns the objects by which the host's programs get the names of the exposed networks, or nothing if there is no such network. The
 * server has no upstream servers, so a query cannot go round between it and the host's own name server.
 */
export function hostResolverPlan({ tables }: CnmContext): readonly Wanted[] {
  const exposed = [...tables.networks.all()].filter((network) => network.exposed === true);
  if (exposed.length === 0) return [];
  const address = parseIpv4(hostResolver.address);
  const listener: ListenerSpec = { sandbox: host, netns: hostNetns, address, port: hostResolver.port };
  const view: ViewSpec = {
    sandbox: host,
    networks: exposed.map(({ id, name }) => ({ id, name })),
    links: [{ alias: hostResolver.name, address }],
  };
  const held: readonly HeldObject[] = [
    { kind: "held", type: listenerType, id: host, spec: listener, within: [] },
    { kind: "held", type: "dns-view", id: host, spec: view, within: [] },
  ];
  return [...held, ...linkForResolved()].map((object) => ({ object }));
}

/**
 * systemd-resolved takes a domain's server only for a link with a carrier and an address of global scope. A veth pair keeps its
 * carrier. A bridge without ports loses it when udev gives it a MAC address, and some kernels have no dummy links.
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
