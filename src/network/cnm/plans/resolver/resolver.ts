import {
  addressPart,
  type Id,
  type IpAddress,
  type Ipv4,
  oneOffLabel,
  parseIpv4,
  resolverAddress,
  shortId,
  stackLabel,
} from "../../../../core/index.ts";
import { ndotsOf, parseResolvConf } from "../../../../linux/facts/index.ts";
import {
  hostNetns,
  type KernelObject,
  type NetnsRef,
  netnsIdentityOf,
} from "../../../../linux/kernel/index.ts";
import type { ResourceObject } from "../../../../linux/reconciler/index.ts";
import {
  type NameRules,
  querySourceAddress,
  type UpstreamServer,
  type ViewConfig,
} from "../../../dns/index.ts";
import { type EndpointAttachment, taskOf } from "../../records/lookups.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../records/records.ts";
import { activeAddresses } from "../disabled-ipv6.ts";
import { natSysctls } from "../nat-sysctls.ts";
import { fullHostname, searchDomains } from "../sandbox-files.ts";
import type { PlanView } from "../view.ts";
import { awaitsEngineNames } from "./engine-names.ts";
import { resolverNatTable, resolverTable } from "./resolver-table.ts";

/** The object type under which the reconciler tracks a resolver's listening sockets. */
export const listenerType = "dns-listener";

/** The listening address of a sandbox's or the host's resolver. */
export interface ListenerSpec {
  readonly sandbox: Id;
  readonly netns: NetnsRef;
  readonly address: Ipv4;
  readonly port: number;
}

/** The names a sandbox can resolve: those on its networks, in gateway order, and its link aliases. */
export interface ViewSpec extends ViewConfig {
  readonly sandbox: Id;
}

/** The upstream DNS servers for names that aren't found on a sandbox's networks. */
export interface ForwardingSpec {
  readonly sandbox: Id;
  readonly netns: NetnsRef;
  /** The `netns` of each server is a NetnsRef here, not a path. */
  readonly servers: readonly UpstreamServer[];
  readonly search: readonly string[];
  readonly ndots: number;
}

/** The DNS names of an endpoint or service on one network. */
export interface NameSpec {
  /**
   * What the names refer to: a remote endpoint, a service or its tasks. `replicas` and `members` are the service as
   * its own tasks and those of its stack see it. Unset for a local endpoint, and for the names that a stack owns.
   */
  readonly of?: "remote" | "service" | "tasks" | "peers" | "replicas" | "members";
  readonly stack?: string | undefined;
  readonly network: Id;
  readonly endpoint: Id;
  readonly names: readonly string[];
  readonly addresses: readonly IpAddress[];
}

/**
 * Plans a sandbox's resolver and its redirect rules. They exist even with no networks, so joining or leaving
 * a network never changes the rules. `named` lists the attachments to DNS-enabled networks, in gateway order.
 */
export function resolverPlan(
  { facts }: Pick<PlanView, "facts">,
  sandbox: SandboxRecord,
  netns: NetnsRef,
  attachments: readonly EndpointAttachment[],
  named: readonly EndpointAttachment[],
): readonly (KernelObject | ResourceObject)[] {
  const { id, dnsPort: port } = sandbox;
  const listener: ListenerSpec = { sandbox: id, netns, address: parseIpv4(resolverAddress), port };
  const task = taskOf(sandbox);
  const view: ViewSpec = {
    sandbox: id,
    networks: named.map(({ network }) => ({ id: network.id, name: network.name })),
    ...(task && {
      task: {
        ...task,
        ...(sandbox.labels?.given[oneOffLabel] === "true" && { isOneOff: true }),
        endpoints: named.map(({ endpoint, network }) => namesOf(network, endpoint, sandbox)),
      },
    }),
    links: [
      ...named.flatMap(({ endpoint, network }) =>
        (endpoint.join?.links ?? []).map((link) => ({ ...link, network: network.id })),
      ),
      // Applications with their own resolver, such as nginx, do not read /etc/hosts.
      ...sandbox.extraHosts.map(({ name, address }) => ({ alias: name, address })),
    ],
    stacks: stacksOf(
      sandbox.containerId,
      named.map(({ network }) => network),
    ),
    ...(sandbox.engineNames && { engineNames: sandbox.engineNames }),
    ...(awaitsEngineNames(sandbox) && { isPending: true }),
  };
  const forwarding: ForwardingSpec = {
    sandbox: id,
    netns,
    servers: upstreamServers(sandbox, attachments, netns),
    search: searchDomains(sandbox),
    // Docker copies the host's ndots, and gives plugins no way to put weft's search domain first.
    ndots: sandbox.handover === true ? (ndotsOf(parseResolvConf(sandbox.hostResolvConf).options) ?? 0) : 0,
  };
  const within = [netnsIdentityOf(netns)]; // shared, so that all objects are replaced together
  const needsNat = sandbox.userNamespace === true || facts.runsInUserNamespace();
  return [
    { kind: "resource", type: listenerType, id, spec: listener, within },
    needsNat ? resolverNatTable(netns, port) : resolverTable(netns, port),
    ...(needsNat ? natSysctls(netns, sandbox) : []),
    { kind: "resource", type: "dns-view", id, spec: view, within },
    { kind: "resource", type: "dns-forward", id, spec: forwarding, within },
  ];
}

/**
 * Returns the stacks that a sandbox may belong to, most likely first. Task names start with `<stack>_`.
 * Container engines only report the name after the container starts, so the stacks that own its networks are
 * included too.
 */
export function stacksOf(
  containerId: string,
  networks: readonly Pick<NetworkRecord, "labels">[],
): readonly string[] {
  const byName = [...containerId.matchAll(/_/g)].map(({ index }) => containerId.slice(0, index)).reverse();
  const byNetwork = networks.flatMap(({ labels }) => labels[stackLabel] ?? []);
  // Task shop_eu_api.1 could belong to stack shop or shop_eu. Use its networks to disambiguate.
  return [...new Set([...byName.filter((stack) => byNetwork.includes(stack)), ...byName, ...byNetwork])];
}

/**
 * Returns a sandbox's upstream DNS servers. User-configured servers are queried from the sandbox's namespace.
 * The host's servers are queried from the host's namespace, so loopback addresses work. As in Docker, a
 * sandbox without external access cannot use the host's servers, since DNS would bypass its isolation (moby:
 * daemon/libnetwork/resolver.go, SetForwardingPolicy). A container engine's embedded resolver already covers
 * the user's servers and the engine's networks, so it replaces all others.
 */
function upstreamServers(
  sandbox: SandboxRecord,
  attachments: readonly EndpointAttachment[],
  netns: NetnsRef,
): readonly UpstreamServer[] {
  if (sandbox.handover === true)
    return [{ address: parseIpv4(resolverAddress), netns, source: parseIpv4(querySourceAddress) }];
  if (sandbox.dns.length > 0) return sandbox.dns.map((address) => ({ address, netns }));
  if (!attachments.some(({ network }) => !network.internal)) return [];
  return parseResolvConf(sandbox.hostResolvConf).nameservers.map((server) => ({
    ...server,
    netns: hostNetns,
  }));
}

/**
 * Returns an endpoint's DNS names: the container name, the endpoint name and aliases, the short ID, and the
 * hostname with and without its domain.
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
    addresses: activeAddresses(endpoint).map(({ address }) => addressPart(address)),
  };
}

/** Returns the desired-state object that makes DNS names resolvable from local sandboxes. */
export function published(spec: NameSpec): ResourceObject {
  return { kind: "resource", type: "dns-name", id: keyOf(spec), spec, within: [] };
}

/** The object type under which the reconciler tracks a sandbox's DNS allowlist. */
export const nameRulesType = "dns-rules";

/** The types of all objects that the resolver needs to answer queries. */
export const resolverTypes: readonly string[] = [
  nameRulesType,
  "dns-view",
  "dns-forward",
  "dns-name",
  listenerType,
];

export interface NameRulesSpec extends NameRules {
  readonly sandbox: Id;
}

/** Returns the desired-state object that restricts which external names a sandbox can resolve. */
export function restricted(sandbox: Id, rules: NameRules): ResourceObject {
  return {
    kind: "resource",
    type: nameRulesType,
    id: sandbox,
    spec: { sandbox, ...rules } satisfies NameRulesSpec,
    within: [],
  };
}

/**
 * Returns the resolver's key for a set of names. Remote hosts choose their own endpoint IDs, so the key has a
 * prefix that stops them from overwriting the names of a local endpoint or a service.
 */
export function keyOf({ of, network, endpoint }: NameSpec): Id {
  return of === undefined ? endpoint : (`${of} ${network} ${endpoint}` as Id); // resolver keys are opaque
}
