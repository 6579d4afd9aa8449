import type { NetnsRef } from "../../../linux/kernel/index.ts";
import { type ResourceHandler, type ResourceObject, resourceRanks } from "../../../linux/reconciler/index.ts";
import type { RestartingResolver } from "../../dns/index.ts";
import {
  type ForwardingSpec,
  keyOf,
  type ListenerSpec,
  listenerType,
  type NameRulesSpec,
  type NameSpec,
  nameRulesType,
  type ViewSpec,
} from "../plans/resolver/resolver.ts";

/** Opens the resolver's sockets inside the sandbox. Throws KernelError, such as EADDRINUSE. */
export type OpenListener = (spec: ListenerSpec) => { readonly udpFd: number; readonly tcpFd: number };

/**
 * Returns the handlers that pass listeners, networks, upstream servers and names to the resolver's worker
 * thread. `pathOf` returns the path of a namespace.
 */
export function nameHandlers(
  dns: RestartingResolver,
  openListener: OpenListener,
  pathOf: (netns: NetnsRef) => string,
): readonly ResourceHandler[] {
  const forward = async ({ spec }: ResourceObject) => {
    const { sandbox, netns, servers, search, ndots } = spec as ForwardingSpec; // always built by resolverPlan
    dns.forward(sandbox, {
      servers: servers.map((server) => ({ ...server, netns: pathOf(server.netns) })),
      ownNetns: pathOf(netns),
      search,
      ndots,
    });
  };
  // The resolver replaces views and names atomically, so `change` is the same as `acquire`.
  const setView = async ({ spec }: ResourceObject) => {
    const { sandbox, ...config } = spec as ViewSpec; // always built by resolverPlan
    dns.view(sandbox, config); // messages are applied in order, so the view takes effect before any later names
  };
  const restrict = async ({ spec }: ResourceObject) => {
    const { sandbox, ...rules } = spec as NameRulesSpec; // always built by restricted()
    const servers = rules.servers?.map((server) => ({ ...server, netns: pathOf(server.netns) }));
    dns.restrict(sandbox, { ...rules, servers }); // messages are applied in order, so the rules take effect before the listener starts
  };
  const publish = async ({ spec }: ResourceObject) => {
    const named = spec as NameSpec; // always built by published()
    const { of, network, names, addresses, stack } = named;
    const isService = of !== undefined && of !== "remote";
    dns.publish(network, keyOf(named), {
      names,
      addresses,
      isService,
      stack,
      ...((of === "replicas" || of === "members") && { isPrivate: true }),
    });
    await dns.flush();
  };
  // A sandbox's listener, view and upstreams are removed together, so whichever is first drops all three.
  const stop = ({ spec }: ResourceObject) => dns.stop((spec as ViewSpec).sandbox); // all three have this field
  return [
    {
      type: listenerType,
      rank: resourceRanks.dnsListener,
      // Queries wait in the socket buffers until the worker is ready.
      concurrent: true,
      acquire: async ({ spec }) => {
        const listener = spec as ListenerSpec; // always built by resolverPlan
        await dns.serve(listener.sandbox, () => openListener(listener));
      },
      release: stop,
    },
    {
      type: "dns-view",
      rank: resourceRanks.view,
      acquire: setView,
      change: setView,
      release: stop,
    },
    {
      type: "dns-forward",
      rank: resourceRanks.view,
      acquire: forward,
      change: forward,
      release: stop,
    },
    {
      type: nameRulesType,
      rank: resourceRanks.nameFilter,
      acquire: restrict,
      change: restrict,
      release: async ({ spec }) => dns.restrict((spec as NameRulesSpec).sandbox, undefined), // as above
    },
    {
      type: "dns-name",
      rank: resourceRanks.name,
      // The name is sent to the worker before the first await, so many names can share one acknowledgment.
      concurrent: true,
      acquire: publish,
      change: publish,
      release: async ({ spec }) => {
        const named = spec as NameSpec; // as above
        dns.withdraw(named.network, keyOf(named));
        await dns.flush();
      },
    },
  ];
}
