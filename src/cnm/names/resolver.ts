import {
  addressPart,
  type Id,
  type IpAddress,
  type Ipv4,
  parseIpv4,
  resolverAddress,
  shortId,
  stackLabel,
} from "../../core/index.ts";
import {
  askingAddress,
  type NameRules,
  type RestartingResolver,
  type UpstreamServer,
  type ViewConfig,
} from "../../dns/index.ts";
import { parseResolvConf } from "../../facts/index.ts";
import { hostNetns, type KernelObject, type NetnsRef, netnsIdentityOf } from "../../kernel/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../reconciler/index.ts";
import type { EndpointAttachment } from "../context.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { fullHostname, searchDomains } from "../sandboxes/sandbox-files.ts";
import { heldResolverTable } from "./held-resolver-table.ts";
import { resolverNatTable, resolverTable } from "./resolver-table.ts";

/** The type of held objects for a resolver's sockets. */
export const listenerType = "dns-listener";

/** The sockets of a sandbox's resolver, or of the host's. */
export interface ListenerSpec {
  readonly sandbox: Id;
  readonly netns: NetnsRef;
  readonly address: Ipv4;
  readonly port: number;
}

/** The names that a sandbox can resolve: those of its networks, in gateway order, and its own. */
export interface ViewSpec extends ViewConfig {
  readonly sandbox: Id;
}

/** The servers to which a sandbox's resolver forwards names that its networks do not have. */
export interface ForwardingSpec {
  readonly sandbox: Id;
  /** The sandbox's network namespace. */
  readonly netns: NetnsRef;
  /** The `netns` of each server is a NetnsRef here, not a path. */
  readonly servers: readonly UpstreamServer[];
  readonly search: readonly string[];
}

/** The names of an endpoint or a service in its network. */
export interface NameSpec {
  /** The owner of the names: an endpoint of another host, a service, or tasks of a service. Absent for an endpoint of this host. */
  readonly of?: "remote" | "service" | "tasks" | "peers";
  readonly stack?: string | undefined;
  readonly network: Id;
  readonly endpoint: Id;
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
}

/**
 * Returns the sandbox's resolver and the rules that redirect queries to it. A sandbox without networks has them too, so
 * that joining and leaving a network changes no rules. `named` are the attachments to networks with name resolution, in
 * gateway order.
 */
export function resolverPlan(
  sandbox: SandboxRecord,
  netns: NetnsRef,
  attachments: readonly EndpointAttachment[],
  named: readonly EndpointAttachment[],
): readonly (KernelObject | HeldObject)[] {
  const { id, dnsPort: port } = sandbox;
  const listener: ListenerSpec = { sandbox: id, netns, address: parseIpv4(resolverAddress), port };
  const view: ViewSpec = {
    sandbox: id,
    networks: named.map(({ network }) => ({ id: network.id, name: network.name })),
    links: [
      ...named.flatMap(({ endpoint, network }) =>
        (endpoint.join?.links ?? []).map((link) => ({ ...link, network: network.id })),
      ),
      // Programs with a resolver of their own, such as nginx, do not read /etc/hosts.
      ...sandbox.extraHosts.map(({ name, address }) => ({ alias: name, address })),
    ],
    stacks: stacksOf(
      sandbox.containerId,
      named.map(({ network }) => network),
    ),
  };
  const forwarding: ForwardingSpec = {
    sandbox: id,
    netns,
    servers: upstreamServers(sandbox, attachments, netns),
    search: searchDomains(sandbox),
  };
  const within = [netnsIdentityOf(netns)]; // the same for all, so that they are replaced together
  const table = sandbox.userNamespace === true ? resolverNatTable(netns, port) : resolverTable(netns, port);
  return [
    { kind: "held", type: listenerType, id, spec: listener, within },
    sandbox.handover === true ? heldResolverTable(id, table, within) : table,
    { kind: "held", type: "dns-view", id, spec: view, within },
    { kind: "held", type: "dns-forward", id, spec: forwarding, within },
  ];
}

/**
 * Returns the stacks to which a sandbox may belong, the most likely one first. A task's name begins with its stack's name and an
 * underscore. An engine tells the name only after the start, so the stacks of the sandbox's networks count too.
 */
export function stacksOf(
  containerId: string,
  networks: readonly Pick<NetworkRecord, "labels">[],
): readonly string[] {
  const byName = [...containerId.matchAll(/_/g)].map(({ index }) => containerId.slice(0, index)).reverse();
  const byNetwork = networks.flatMap(({ labels }) => labels[stackLabel] ?? []);
  // The task shop_eu_api.1 may belong to shop or to shop_eu. Its networks tell which.
  return [...new Set([...byName.filter((stack) => byNetwork.includes(stack)), ...byName, ...byNetwork])];
}

/**
 * Returns the servers that a sandbox's resolver asks. The user's servers are asked from the sandbox's namespace. The
 * host's servers are asked from the host's namespace, where its loopback addresses work too. A sandbox without access to
 * the outside does not use them, because DNS queries would give it such access; Docker does the same (moby:
 * daemon/libnetwork/resolver.go, SetForwardingPolicy). An engine's own resolver knows the user's servers and the engine's networks, so
 * it replaces all others.
 */
function upstreamServers(
  sandbox: SandboxRecord,
  attachments: readonly EndpointAttachment[],
  netns: NetnsRef,
): readonly UpstreamServer[] {
  if (sandbox.handover === true)
    return [{ address: parseIpv4(resolverAddress), netns, source: parseIpv4(askingAddress) }];
  if (sandbox.dns.length > 0) return sandbox.dns.map((address) => ({ address, netns }));
  if (!attachments.some(({ network }) => !network.internal)) return [];
  return parseResolvConf(sandbox.hostResolvConf).nameservers.map((server) => ({
    ...server,
    netns: hostNetns,
  }));
}

/**
 * Returns the names by which others in the network find an endpoint: the container's name, the endpoint's name and
 * aliases, the short id, and the hostname without and with its domain.
 */
export function namesOf(network: NetworkRecord, endpoint: EndpointRecord, sandbox: SandboxRecord): NameSpec {
  const names = [
    sandbox.containerId,
    endpoint.name,
    ...endpoint.aliases,
    shortId(sandbox.id),
    sandbox.hostname,
    fullHostname(sandbox),
  ];
  return {
    network: network.id,
    endpoint: endpoint.id,
    names: [...new Set(names)].filter((name) => name !== ""),
    addresses: endpoint.addresses.map(({ address }) => addressPart(address)),
  };
}

/** Returns the held object by which sandboxes of this host find an endpoint by name. */
export function published(spec: NameSpec): HeldObject {
  return { kind: "held", type: "dns-name", id: keyOf(spec), spec, within: [] };
}

/** The type of held objects for the names that a sandbox may look up. */
const nameRulesType = "dns-rules";

interface NameRulesSpec extends NameRules {
  readonly sandbox: Id;
}

/** Returns the held object that keeps a sandbox's resolver to some names of the outside. */
export function restricted(sandbox: Id, rules: NameRules): HeldObject {
  return {
    kind: "held",
    type: nameRulesType,
    id: sandbox,
    spec: { sandbox, ...rules } satisfies NameRulesSpec,
    within: [],
  };
}

/** Another host chooses the ids of its endpoints. So each sort of owner has keys of its own, and cannot replace the names of another. */
function keyOf({ of, network, endpoint }: NameSpec): Id {
  return of === undefined ? endpoint : (`${of} ${network} ${endpoint}` as Id); // the resolver only compares its keys
}

/**
 * Opens the sockets of a sandbox's resolver in the sandbox's namespace. Throws KernelError, with EADDRINUSE if the port
 * is in use.
 */
export type OpenListener = (spec: ListenerSpec) => { readonly udpFd: number; readonly tcpFd: number };

/**
 * Returns the handlers that pass listeners, networks, upstream servers and names to the resolver's worker thread.
 * `pathOf` returns the path of a namespace.
 */
export function nameHandlers(
  dns: RestartingResolver,
  openListener: OpenListener,
  pathOf: (netns: NetnsRef) => string,
): readonly HeldHandler[] {
  const forward = async ({ spec }: HeldObject) => {
    const { sandbox, netns, servers, search } = spec as ForwardingSpec; // only resolverPlan makes this type
    dns.forward(sandbox, {
      servers: servers.map((server) => ({ ...server, netns: pathOf(server.netns) })),
      ownNetns: pathOf(netns),
      search,
    });
  };
  // The resolver replaces a former view or publication in one step, so `change` can do the same as `acquire`.
  const showView = async ({ spec }: HeldObject) => {
    const { sandbox, ...config } = spec as ViewSpec; // only resolverPlan makes this type
    dns.view(sandbox, config); // the worker applies messages in order, so the view precedes the names that are published next
  };
  const restrict = async ({ spec }: HeldObject) => {
    const { sandbox, ...rules } = spec as NameRulesSpec; // only restricted() makes this type
    const servers = rules.servers?.map((server) => ({ ...server, netns: pathOf(server.netns) }));
    dns.restrict(sandbox, { ...rules, servers }); // the worker applies messages in order, so the rules precede the sandbox's listener
  };
  const publish = async ({ spec }: HeldObject) => {
    const named = spec as NameSpec; // only published() makes this type
    const { of, network, names, addresses, stack } = named;
    const isService = of !== undefined && of !== "remote";
    dns.publish(network, keyOf(named), { names, addresses, isService, stack });
    await dns.flush();
  };
  return [
    {
      type: listenerType,
      rank: heldRanks.listener,
      // The sockets are open before the first wait. The worker can start to answer later.
      alongside: true,
      acquire: async ({ spec }) => {
        const listener = spec as ListenerSpec; // only resolverPlan makes this type
        await dns.serve(listener.sandbox, () => openListener(listener));
      },
      release: async ({ spec }) => dns.stop((spec as ListenerSpec).sandbox), // as above
    },
    {
      type: "dns-view",
      rank: heldRanks.view,
      acquire: showView,
      change: showView,
      release: async ({ spec }) => dns.view((spec as ViewSpec).sandbox, { networks: [] }), // as above
    },
    {
      type: "dns-forward",
      rank: heldRanks.view,
      acquire: forward,
      change: forward,
      release: async ({ spec }) => dns.forward((spec as ForwardingSpec).sandbox, { servers: [] }), // as above
    },
    {
      type: nameRulesType,
      rank: heldRanks.nameFilter,
      acquire: restrict,
      change: restrict,
      release: async ({ spec }) => dns.restrict((spec as NameRulesSpec).sandbox, undefined), // as above
    },
    {
      type: "dns-name",
      rank: heldRanks.name,
      // The name is sent to the worker before the first wait. Many names can share the wait for the confirmation.
      alongside: true,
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
