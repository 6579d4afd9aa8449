import {
  addressPart,
  defaultPrefix,
  type Family,
  familyOf,
  type IpAddress,
  isLoopback,
  WeftError,
} from "../../core/index.ts";
import { identityOf, type KernelObject, type NetnsRef } from "../../linux/kernel/index.ts";
import type { Changes, ResourceObject, Wanted } from "../../linux/reconciler/index.ts";
import {
  type EndpointPorts,
  type HostPart,
  hostParts,
  isEncrypted,
  isLan,
  type JoinResult,
  type OpenPort,
  type Publishing,
} from "../drivers/index.ts";
import { planFastPath } from "../fast-path/index.ts";
import {
  formatHostPort,
  type PortBinding,
  type PortProtocol,
  type PortSpec,
  type PublishedPort,
} from "../ports/index.ts";
import { withMeshInterface } from "./balancing/mesh-ipv6.ts";
import {
  attachmentsOf,
  awaitsNetns,
  type CnmContext,
  driverOf,
  driverOwner,
  type EndpointAttachment,
  type LostPorts,
  sandboxOwner,
} from "./context.ts";
import { driverEndpoint, driverJoin, driverNetwork, sandboxNetns } from "./driver-calls.ts";
import { publishedNames, tableEntries } from "./endpoints/announcements.ts";
import { activeAddresses, disableIpv6Key } from "./endpoints/disabled-ipv6.ts";
import { gatewayFor, inGatewayOrder } from "./endpoints/gateway.ts";
import { handoverPlan } from "./endpoints/handover-plan.ts";
import { engineFiles } from "./networks/engine-files.ts";
import { reservedPorts } from "./published-ports/port-holder.ts";
import { isTaken, planTakenPort, takenPortsOf } from "./published-ports/taken-ports.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "./records/records.ts";
import { resolverPlan } from "./resolver/resolver.ts";
import { hostnameFile, hostsFile, resolvConfFile } from "./sandboxes/sandbox-files.ts";
import { endpointOption, interfaceSysctls } from "./sandboxes/sysctl-options.ts";

/** Computes each driver's desired host-wide objects, optionally limited to `parts`. */
export function driverPlans(context: CnmContext, parts: readonly HostPart[] = hostParts): Changes {
  return new Map(
    [...context.drivers.values()].flatMap((driver) =>
      parts.map(
        (part) =>
          [
            driverOwner(driver.name, part),
            withFastPath(context, driver.cluster?.planHost(part) ?? []),
          ] as const,
      ),
    ),
  );
}

/** Removes every driver's host-wide objects. Throws kernel errors. */
export async function removeDriverPlans({ drivers, reconciler }: CnmContext): Promise<void> {
  const owners = [...drivers.keys()].flatMap((name) => hostParts.map((part) => driverOwner(name, part)));
  const { removed } = await reconciler.tearDown(new Map(owners.map((owner) => [owner, []])));
  await removed;
}

/** Computes a network's desired kernel objects from its record. Throws driver errors. */
export function networkPlan(context: CnmContext, network: NetworkRecord): readonly Wanted[] {
  const driver = driverOf(context, network.driver);
  const mesh =
    network.meshAddresses && driver.cluster?.planMesh(driverNetwork(network), network.meshAddresses);
  const planned = withFastPath(
    context,
    [...driver.planNetwork(driverNetwork(network)), ...(mesh ?? [])],
    network,
  );
  // Don't write CNI or netavark configs for predefined networks, because container engines already have
  // networks with these names.
  if (network.predefined === true) return planned;
  return [...planned, ...engineFiles(context.engineDirs, network).map((object) => ({ object }))];
}

/**
 * Plans an endpoint's interface, static routes and DNS names in `sandbox`. Throws driver errors, or INTERNAL
 * if a record is missing.
 */
export function endpointPlan(
  context: CnmContext,
  endpoint: EndpointRecord,
  sandbox = sandboxOfEndpoint(context, endpoint),
): readonly Wanted[] {
  const { join } = endpoint;
  const network = context.tables.networks.get(endpoint.network);
  if (network === undefined || sandbox === undefined)
    throw new WeftError("INTERNAL", `endpoint ${endpoint.name}: its network or sandbox has no record`);
  if (join?.result === undefined) return [];
  const driver = driverOf(context, network.driver);
  const joined = driverJoin(context.paths, sandbox, join);
  const { result } = join;
  const planAt = (netns: NetnsRef, ifname: string) =>
    driver.planEndpoint(
      driverNetwork(network),
      driverEndpoint({ ...endpoint, addresses: activeAddresses(endpoint) }),
      { ...joined, netns, ifname },
      result,
    );
  const { netns, ifname } = joined;
  const interfaces =
    join.handover === undefined
      ? withEndpointOptions(planAt(netns, ifname), endpoint, netns, ifname)
      : handoverPlan(endpoint, netns, planAt);
  const routes = ifname === "" ? [] : staticRoutes(netns, ifname, result);
  const names = driver.capabilities.names ? publishedNames(driver, network, endpoint, sandbox) : [];
  return [
    ...withFastPath(context, withMeshInterface(interfaces, network, endpoint, netns), network),
    ...routes,
    ...names,
    ...tableEntries(driver, network, endpoint),
  ];
}

/** Adds the fast path to a plan. Encryption and the flood limit of `lan` networks need the normal path. */
function withFastPath(
  context: CnmContext,
  plan: readonly Wanted[],
  network?: NetworkRecord,
): readonly Wanted[] {
  const programs = context.fastPathPrograms;
  if (programs === undefined) return plan;
  const isEligible =
    network === undefined ||
    network.driver === "bridge" ||
    (network.driver === "overlay" && !isEncrypted(network) && !isLan(network));
  return isEligible ? [...plan, ...planFastPath(programs, plan)] : plan;
}

function sandboxOfEndpoint({ tables }: CnmContext, { join }: EndpointRecord): SandboxRecord | undefined {
  return join === undefined ? undefined : tables.sandboxes.get(join.sandbox);
}

/**
 * Adds the endpoint's sysctls and link-local addresses to a driver's plan. If the endpoint and the driver set
 * the same sysctl, the endpoint's value wins.
 */
function withEndpointOptions(
  plan: readonly Wanted[],
  { options, linkLocal = [], join }: EndpointRecord,
  netns: string,
  link: string,
): readonly Wanted[] {
  const addresses = linkLocal.filter((address) => familyOf(address) === 4 || !join?.isIpv6Disabled);
  const sysctls = [
    ...(join?.isIpv6Disabled ? [{ keyFor: disableIpv6Key, value: "1" }] : []),
    ...interfaceSysctls(options[endpointOption.sysctls] ?? ""),
  ];
  if (addresses.length + sysctls.length === 0) return plan;
  const own = new Map(
    sysctls.map(({ keyFor, value }) => {
      const object: KernelObject = { kind: "sysctl", netns, key: keyFor(link), value, link };
      return [identityOf(object), object];
    }),
  );
  const kept = plan.filter(({ object }) => object.kind === "resource" || !own.has(identityOf(object)));
  const local = addresses.map((address): KernelObject => ({ kind: "address", netns, link, address }));
  return [...kept, ...[...own.values(), ...local].map((object) => ({ object }))];
}

function staticRoutes(netns: string, link: string, result: JoinResult): readonly Wanted[] {
  return result.staticRoutes.map(({ destination, gateway }) => ({
    object: { kind: "route", netns, link, destination, gateway, metric: 0 } satisfies KernelObject,
  }));
}

/** Reconciles the host with a sandbox's record and attachments. Throws kernel errors. */
export async function applySandbox(context: CnmContext, sandbox: SandboxRecord): Promise<void> {
  const plan = sandboxPlan(context, sandbox, attachmentsOf(context, sandbox.id));
  await context.reconciler.change(new Map([[sandboxOwner(sandbox.id), plan]]));
}

/**
 * Computes a sandbox's desired state, excluding its endpoints: the namespace, files, default routes, resolver
 * and published ports. `attachments` must be in join order.
 */
export function sandboxPlan(
  context: CnmContext,
  sandbox: SandboxRecord,
  attachments: readonly EndpointAttachment[],
): readonly Wanted[] {
  const { paths, drivers, lostPorts } = context;
  const netns = sandboxNetns(paths, sandbox);
  const ordered = inGatewayOrder(attachments);
  const named = ordered.filter(({ network }) => drivers.get(network.driver)?.capabilities.names === true);
  // Skip overlays with icc=false in DNS lookups, so that names resolve to an address that is reachable.
  const searched = named.filter(({ network }) => !drivers.get(network.driver)?.cluster?.isClosed(network));
  const hasResolver = named.length > 0 && !sandbox.hostNetns;
  const file = (name: "hosts" | "resolv.conf" | "hostname", content: string): KernelObject => ({
    kind: "file",
    path: paths.file(sandbox.id, name),
    content,
  });
  const objects: (KernelObject | ResourceObject)[] = [
    file("hosts", hostsFile(sandbox, attachments)),
    file("resolv.conf", resolvConfFile(sandbox, hasResolver)),
    file("hostname", hostnameFile(sandbox)),
  ];
  if (!sandbox.hostNetns && !awaitsNetns(sandbox)) {
    objects.push(
      {
        kind: "netns",
        netns,
        from: sandbox.externalNetns,
        identity: sandbox.externalIdentity,
        userNamespace: sandbox.userNamespace,
      },
      { kind: "up", netns, link: "lo" },
      ...sysctlsPlan(netns, sandbox),
      ...defaultRoutes(netns, ordered, sandbox.externalNetns === undefined ? 0 : externalMetric),
      ...resolverPlan(context, sandbox, netns, attachments, searched),
    );
  }
  const ports = portsPlan(context, sandbox, activeBindings(lostPorts, sandbox), ordered);
  return [...objects.map((object) => ({ object })), ...ports];
}

function sysctlsPlan(netns: NetnsRef, { defaultSysctls, sysctls }: SandboxRecord): readonly KernelObject[] {
  return Object.entries({ ...defaultSysctls, ...sysctls }).map(([key, value]) => {
    const sysctl = { kind: "sysctl", netns, key, value } as const;
    return key in sysctls ? sysctl : { ...sysctl, isTuning: true };
  });
}

/**
 * Metric for default routes in namespaces that weft didn't create. It must differ from the container engine's
 * metric, or the engine would fail to add its own default route.
 */
const externalMetric = 2048;

function defaultRoutes(
  netns: string,
  ordered: readonly EndpointAttachment[],
  metric: number,
): KernelObject[] {
  const routes: KernelObject[] = [];
  for (const family of [4, 6] as const) {
    const route = gatewayFor(ordered, family);
    if (route === undefined) continue;
    const { gateway, attachment } = route;
    const { ifname: link = "", handover } = attachment.endpoint.join ?? {};
    const isManaged = handover === undefined || (family === 6 && handover.ipv6Route);
    if (isManaged && link !== "")
      routes.push({ kind: "route", netns, link, destination: defaultPrefix(family), gateway, metric });
  }
  return routes;
}

/**
 * Returns a sandbox's port bindings, except those in an IP family that the host no longer supports. Ports
 * taken by another process are included, since dropping their rules would let any local user hijack the
 * traffic. Bindings are compared by reference, because reallocating a port creates a new binding.
 */
function activeBindings(
  lostPorts: LostPorts,
  { id, bindings }: Pick<SandboxRecord, "id" | "bindings">,
): readonly PortBinding[] {
  const lost = lostPorts.get(id);
  if (lost === undefined) return bindings;
  return bindings.filter((binding) => {
    const one = lost.get(formatHostPort(binding));
    return one?.binding !== binding || isTaken(one);
  });
}

/** How published-port traffic in one IP family reaches a sandbox, via its default gateway endpoint. */
interface IngressPath {
  readonly mode: Publishing["mode"][Family];
  readonly attachment?: EndpointAttachment;
  readonly hostAddress?: IpAddress | undefined;
}

/** Ingress paths, keyed by the family of the sandbox's address. */
export type IngressPaths = Readonly<Record<Family, IngressPath>>;

/**
 * Returns how published ports reach a sandbox in each IP family. `ordered` must be sorted by gateway
 * priority.
 */
export function ingressPaths({ drivers }: CnmContext, ordered: readonly EndpointAttachment[]): IngressPaths {
  const pathFor = (family: Family): IngressPath => {
    const attachment = gatewayFor(ordered, family)?.attachment;
    if (attachment === undefined) return { mode: "none" };
    const publishing = drivers
      .get(attachment.network.driver)
      ?.ports?.publishing(driverNetwork(attachment.network));
    if (publishing === undefined) return { mode: "none" };
    return { mode: publishing.mode[family], attachment, hostAddress: publishing.hostAddress };
  };
  return { 4: pathFor(4), 6: pathFor(6) };
}

/**
 * Returns the IP family of the sandbox address to forward to, for a host port in `family`. NAT keeps the same
 * family, while the userland proxy can translate between families, except for SCTP. Returns undefined if the
 * port can't be forwarded.
 */
export function targetFamily(
  family: Family,
  protocol: PortProtocol,
  paths: IngressPaths,
): Family | undefined {
  const mode = paths[family].mode;
  if (mode === "nat") return family;
  const other = family === 4 ? 6 : 4;
  return mode === "none" && paths[other].mode === "nat" && protocol !== "sctp" ? other : undefined;
}

/**
 * Computes the desired state for a sandbox's published ports: the sockets that reserve them and the drivers'
 * forwarding rules. `ordered` must be sorted by gateway priority.
 */
export function portsPlan(
  context: CnmContext,
  sandbox: SandboxRecord,
  bindings: readonly PortBinding[],
  ordered: readonly EndpointAttachment[],
): readonly Wanted[] {
  if (sandbox.ports.length === 0) return [];
  const published = publicationsOf(sandbox, bindings, ingressPaths(context, ordered));
  const wanted = published.flatMap(({ attachment: { network }, publication }) => {
    const driver = context.drivers.get(network.driver);
    return driver?.ports?.plan(driverNetwork(network), publication) ?? [];
  });
  const taken = takenPortsOf(context.lostPorts, sandbox.id)
    .map(({ binding }) => binding)
    .filter((binding) => bindings.includes(binding));
  wanted.push(...taken.flatMap(planTakenPort));
  const withoutSocket = new Set(taken.map(formatHostPort));
  const all = published.flatMap(({ publication }) => publication.translated);
  const forwards = taken.length === 0 ? all : all.filter((one) => !withoutSocket.has(formatHostPort(one)));
  return forwards.length === 0
    ? wanted
    : [{ object: reservedPorts({ holder: sandbox.id, forwards }) }, ...wanted];
}

/** The ports that are published through one endpoint. */
interface EndpointPublication {
  readonly attachment: EndpointAttachment;
  readonly publication: EndpointPorts;
}

/** Groups a sandbox's published ports by endpoint. */
function publicationsOf(
  sandbox: SandboxRecord,
  bindings: readonly PortBinding[],
  paths: IngressPaths,
): readonly EndpointPublication[] {
  const found = new Map<string, EndpointPublication>();
  for (const family of [4, 6] as const) {
    const { attachment } = paths[family];
    if (attachment === undefined) continue;
    const { endpoint } = attachment;
    const before = found.get(endpoint.id)?.publication;
    const target = endpoint.addresses
      .map((one) => addressPart(one.address))
      .find((one) => familyOf(one) === family);
    const translated: PublishedPort[] = [...(before?.translated ?? [])];
    if (target !== undefined)
      for (const { protocol, hostAddress, hostPort, port } of bindings)
        if (targetFamily(familyOf(hostAddress), protocol, paths) === family)
          translated.push({ protocol, hostAddress, hostPort, target, port });
    const open = target === undefined ? [] : openPorts(sandbox.ports, target, paths);
    found.set(endpoint.id, {
      attachment,
      publication: { translated, open: [...(before?.open ?? []), ...open] },
    });
  }
  return [...found.values()];
}

/**
 * Returns the ports to open on the sandbox's own address. A spec with a host address applies only to that
 * address family. Ports published on loopback are host-only, so they stay closed on a routed network.
 */
function openPorts(specs: readonly PortSpec[], address: IpAddress, paths: IngressPaths): readonly OpenPort[] {
  const family = familyOf(address);
  const isRouted = paths[family].mode === "routed";
  const open = new Map<string, OpenPort>(); // several host ports may map to one sandbox port
  for (const { hostAddress, protocol, port } of specs) {
    if (hostAddress !== undefined && familyOf(hostAddress) !== family) continue;
    if (hostAddress !== undefined && isRouted && isLoopback(hostAddress)) continue;
    open.set(`${port}/${protocol}`, { address, protocol, port });
  }
  return [...open.values()];
}

/**
 * Returns where a sandbox's published ports are reachable: on the host and, in `routed` gateway mode, on the
 * sandbox's own address.
 */
export function reachablePorts(context: CnmContext, sandbox: SandboxRecord): readonly PortBinding[] {
  if (sandbox.ports.length === 0) return [];
  const paths = ingressPaths(context, inGatewayOrder(attachmentsOf(context, sandbox.id)));
  const open = publicationsOf(sandbox, [], paths).flatMap(({ publication }) => publication.open);
  const routed = open.filter(({ address }) => paths[familyOf(address)].mode === "routed");
  return [
    ...activeBindings(context.lostPorts, sandbox),
    ...routed.map(({ address, protocol, port }) => ({
      protocol,
      hostAddress: address,
      hostPort: port,
      port,
    })),
  ];
}
