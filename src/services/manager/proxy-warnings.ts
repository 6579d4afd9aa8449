// Finds setups in which Traefik starts without complaint and serves errors, and names the edit that fixes each.

import { defineFindings, type Finding, type ServiceSpec } from "../../api/index.ts";
import { isExposed, networkTable, nodeTable } from "../../cluster/index.ts";
import {
  defaultDirs,
  discoverySocketPath,
  isDiscoverySocket,
  isDockerSocket,
  stackLabel,
} from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { mayRunOn } from "../model/constraints.ts";
import { type ServiceRecord, serviceTable, type TaskRecord } from "../model/records.ts";
import { firstTcpPorts, proxyPortsOf } from "../model/served-ports.ts";
import {
  isTraefik,
  providerSettings,
  routerPrefixes,
  traefikLabelsOf,
  usesRelay,
} from "../model/traefik-config.ts";
import { claimsOf, type NameClaim } from "./route-claims.ts";

const portLabel = (service: string) => `traefik.http.services.${service}.loadbalancer.server.port`;

const finding = defineFindings(
  {
    "service/proxy-no-port": (a: { service: string }) => [
      "problem",
      `service ${a.service} has Traefik labels, but exposes no port`,
      `Add the label ${portLabel(a.service)}`,
    ],
    "service/proxy-wrong-port": (a: {
      service: string;
      open: readonly string[];
      dialed: readonly string[];
      hasLabel: boolean;
    }) => [
      "problem",
      `service ${a.service} listens on ${a.open.join(", ")}, but Traefik connects to port ${a.dialed.join(", ")}`,
      `Unless it is still starting, ${a.hasLabel ? "correct its port label" : `add the label ${portLabel(a.service)}=${a.open[0]}`}`,
    ],
    "service/proxy-unknown-middleware": (a: { service: string; router: string; middleware: string }) => [
      "problem",
      `the router ${a.router} of service ${a.service} uses the middleware ${a.middleware}, which no service defines`,
      `Correct the name, or write ${a.middleware}@file if it is in a file`,
    ],
    "service/proxy-unknown-service": (a: { service: string; target: string }) => [
      "problem",
      `a router of service ${a.service} uses the Traefik service ${a.target}, which no service defines`,
      `Correct the name, or write ${a.target}@file if it is in a file`,
    ],
    "service/proxy-no-shared-network": (a: {
      service: string;
      proxy: string;
      networks: readonly string[];
      toExpose: string | undefined;
      isOnHost: boolean;
    }) => [
      "problem",
      `service ${a.service} has Traefik labels, but shares no network with ${a.proxy}`,
      a.toExpose === undefined
        ? `${a.isOnHost ? "Remove network_mode, and add" : "Add"} ${a.networks.length > 0 ? `${a.service} to network ${a.networks.join(" or ")}` : "both to a network of their own"}`
        : `Run weft network expose ${a.toExpose} on the proxy's nodes`,
    ],
    "service/proxy-not-enabled": (a: { service: string; proxy: string }) => [
      "problem",
      `${a.proxy} has exposedByDefault=false, so it ignores service ${a.service}`,
      "Add the label traefik.enable=true",
    ],
    "service/proxy-labels-misplaced": (a: { service: string; proxy: string }) => [
      "problem",
      `${a.proxy} uses the Swarm provider, which needs the Traefik labels of service ${a.service} under deploy.labels`,
      "Move them, or use --providers.docker",
    ],
    "service/proxy-no-port-label": (a: { service: string; proxy: string }) => [
      "problem",
      `${a.proxy} uses the Swarm provider, which needs a port for service ${a.service}`,
      `Add the label ${portLabel(a.service)}`,
    ],
    "service/docker-socket": (a: { service: string }) => [
      "warning",
      `service ${a.service} mounts the Docker socket, which exists only on nodes with Docker and does not list weft services`,
      `For Traefik or Prometheus, use weft stack deploy --discovery-socket, or mount ${discoverySocketPath(defaultDirs.run)} instead`,
    ],
    "service/discovery-on-worker": (a: { service: string }) => [
      "warning",
      `service ${a.service} mounts weft's Docker API socket, which only works on managers`,
      "Add the constraint node.role==manager",
    ],
    "service/proxy-no-socket": (a: { service: string }) => [
      "problem",
      `service ${a.service} has no Docker socket to discover services with`,
      "Mount /var/run/docker.sock, and deploy with --discovery-socket",
    ],
    "service/proxy-relayed-socket": (a: { service: string; relay: string }) => [
      "warning",
      `service ${a.service} sees only the networks of ${a.relay}, which relays the Docker socket`,
      `weft's socket is already read-only, so mount /var/run/docker.sock in ${a.service} and remove its providers.docker.endpoint`,
    ],
  },
  "predicted",
);

/** A Traefik service that uses weft's Docker API socket. */
interface Proxy {
  readonly spec: ServiceSpec;
  /** Unknown if it is configured in a file. */
  readonly provider: "docker" | "swarm" | undefined;
  /** Whether it ignores services without `traefik.enable`, as far as its arguments and variables say. */
  readonly needsOptIn: boolean;
  /** The names of the networks on which it reaches tasks. */
  readonly networks: readonly string[];
}

/** The cluster's services, its proxies, and the services that have Traefik labels. */
export interface ProxySetup {
  readonly services: readonly ServiceSpec[];
  readonly proxies: readonly Proxy[];
  readonly backends: readonly ServiceSpec[];
}

export function proxySetup(
  reader: StoreReader,
  all: readonly ServiceSpec[] = serviceTable.list(reader).map(({ spec }) => spec),
): ProxySetup {
  return {
    services: all,
    proxies: all.flatMap((spec) => proxyOf(reader, spec)),
    backends: all.filter((spec) => proxyPortsOf(spec) !== undefined),
  };
}

/** Reports a service's use of the Docker socket, and why Traefik won't route to it. */
export function proxyWarnings(
  reader: StoreReader,
  service: ServiceRecord,
  setup: ProxySetup,
): readonly Finding[] {
  return [...socketWarnings(reader, service), ...routingProblems(service.spec, setup)];
}

/** Reports why Traefik won't route to a service that has its labels. */
export function routingProblems(spec: ServiceSpec, setup: ProxySetup): readonly Finding[] {
  return [
    ...whyUnrouted(spec, setup.proxies),
    ...routerWarnings(spec, setup),
    ...unknownServices(spec, setup),
  ];
}

/** If `spec` is a proxy's, reports the backends in other stacks that get no requests. */
export function routedBy(
  { Name, Labels }: ServiceSpec,
  { proxies, backends }: ProxySetup,
): readonly Finding[] {
  if (!proxies.some(({ spec }) => spec.Name === Name)) return [];
  return backends
    .filter((one) => one.Labels[stackLabel] === undefined || one.Labels[stackLabel] !== Labels[stackLabel])
    .flatMap((one) => whyUnrouted(one, proxies));
}

/** Warns if Traefik has no port for a service's `running` tasks, or one that they don't listen on. */
export function proxyPortWarnings(
  { spec, taskVersion }: ServiceRecord,
  running: readonly TaskRecord[],
): readonly Finding[] {
  const labeled = proxyPortsOf(spec);
  const { listeners } = running.find((task) => task.spec.version === taskVersion)?.status ?? {};
  if (labeled === undefined || listeners === undefined) return [];
  const labels = traefikLabelsOf(spec);
  // Such labels route to something other than the task, such as Traefik's dashboard.
  if (
    [...labels].some(
      ([key, value]) => /^traefik\.udp\.|\.server\.url$/.test(key) || value.includes("@internal"),
    )
  )
    return [];
  const targets = spec.Ports.flatMap(({ Protocol, Target }) => (Protocol === "tcp" ? Target : []));
  const exposed = [...(listeners.image ?? []), ...firstTcpPorts(spec.Container.ExposedPorts), ...targets];
  const expected = labeled.length > 0 ? labeled : exposed.toSorted((a, b) => a - b).slice(0, 1);
  const service = spec.Name;
  if (expected.length === 0) return [finding("service/proxy-no-port", service, { service })];
  const { open = [] } = listeners;
  if (open.length === 0 || expected.some((port) => open.includes(port))) return [];
  const args = {
    service,
    open: open.map(String),
    dialed: expected.map(String),
    hasLabel: labeled.length > 0,
  };
  return [finding("service/proxy-wrong-port", service, args)];
}

/** Warns about routers that use an undefined middleware. */
function routerWarnings(spec: ServiceSpec, { proxies, backends }: ProxySetup): readonly Finding[] {
  const near = proxies.filter((proxy) => reaches(proxy, spec));
  if (near.length === 0 || proxyPortsOf(spec) === undefined) return [];
  const isNear = (one: ServiceSpec) => near.some((proxy) => reaches(proxy, one));
  const own = traefikLabelsOf(spec);
  const under = (labels: ReadonlyMap<string, string>, prefix: string) =>
    new Map([...labels].filter(([key]) => key.startsWith(prefix)));
  return routerPrefixes(own).flatMap((prefix) => {
    const [, protocol, , router = ""] = prefix.split(".");
    const isDefined = (middleware: string) =>
      [spec, ...backends].some(
        (one) =>
          isNear(one) &&
          under(traefikLabelsOf(one), `traefik.${protocol}.middlewares.${middleware.toLowerCase()}.`).size >
            0,
      );
    const missing = (own.get(`${prefix}middlewares`) ?? "")
      .split(",")
      .map((one) => one.trim().replace(/@(docker|swarm)$/, ""))
      .find((one) => one !== "" && !one.includes("@") && !isDefined(one));
    if (missing === undefined) return [];
    return finding("service/proxy-unknown-middleware", spec.Name, {
      service: spec.Name,
      router,
      middleware: missing,
    });
  });
}

/** Warns about routers that send their requests to an undefined Traefik service. */
function unknownServices(spec: ServiceSpec, { proxies, backends }: ProxySetup): readonly Finding[] {
  const near = proxies.filter((proxy) => reaches(proxy, spec));
  if (near.length === 0 || proxyPortsOf(spec) === undefined) return [];
  const namesOf = (one: ServiceSpec) =>
    claimsOf(one, one.Labels[stackLabel]).names.filter(({ kind }) => kind === "services");
  const isDefined = ({ protocol, name }: NameClaim) =>
    backends
      .filter((one) => near.some((proxy) => reaches(proxy, one)))
      .flatMap(namesOf)
      .some((one) => one.protocol === protocol && one.name === name && one.definition !== undefined);
  return namesOf(spec)
    .filter((claim) => claim.definition === undefined && !claim.name.includes("@") && !isDefined(claim))
    .map(({ name }) =>
      finding("service/proxy-unknown-service", spec.Name, { service: spec.Name, target: name }),
    );
}

/** Whether a proxy shares a network with a service. */
export function reaches(proxy: Proxy, { Container }: ServiceSpec): boolean {
  if (Container.NetworkMode === "host") return proxy.spec.Container.NetworkMode === "host";
  return Container.Networks.some(({ Network }) => proxy.networks.includes(Network));
}

function socketWarnings(reader: StoreReader, service: ServiceRecord): readonly Finding[] {
  const { Name, Labels } = service.spec;
  const args = { service: Name };
  if (mounts(service.spec, isDockerSocket)) return [finding("service/docker-socket", Name, args)];
  if (mounts(service.spec, isDiscoverySocket)) {
    if (!nodeTable.list(reader).some((node) => node.role === "worker" && mayRunOn(service, node))) return [];
    return [finding("service/discovery-on-worker", Name, args)];
  }
  if (!usesRelay(service.spec)) return missingSocket(service.spec);
  // The socket would show the relay's networks instead of Traefik's.
  if (!providerSettings(service.spec).some((one) => one.startsWith("docker.endpoint"))) return [];
  const relay = serviceTable
    .list(reader)
    .find(({ spec }) => spec.Labels[stackLabel] === Labels[stackLabel] && mounts(spec, isDiscoverySocket));
  if (relay === undefined) return [];
  return [finding("service/proxy-relayed-socket", Name, { ...args, relay: relay.spec.Name })];
}

/** Reports a Traefik that is set to discover services, and has no socket to ask. */
export function missingSocket(spec: ServiceSpec): readonly Finding[] {
  const discovers = providerSettings(spec).some((one) => /^(docker|swarm)\b(?!=false)/.test(one));
  const hasSocket =
    usesRelay(spec) || spec.Container.Command.Mounts.some(({ Target }) => Target.endsWith(".sock"));
  return discovers && !hasSocket
    ? [finding("service/proxy-no-socket", spec.Name, { service: spec.Name })]
    : [];
}

/** Explains why no proxy would route to a service that has Traefik labels. */
function whyUnrouted(spec: ServiceSpec, proxies: readonly Proxy[]): readonly Finding[] {
  const { Name, Labels, Container } = spec;
  const ports = proxyPortsOf(spec);
  const first = proxies.find((one) => one.spec.Labels[stackLabel] === Labels[stackLabel]) ?? proxies[0];
  if (ports === undefined || first === undefined || proxies.some((one) => one.spec.Name === Name)) return [];
  const near = proxies.filter((proxy) => reaches(proxy, spec));
  const args = { service: Name, proxy: (near[0] ?? first).spec.Name };
  if (near.length === 0) {
    const toExpose = first.spec.Container.NetworkMode === "host" ? Container.Networks[0]?.Network : undefined;
    // Another stack's default network has that stack's database on it.
    const stack = first.spec.Labels[stackLabel];
    const networks = first.networks.filter(
      (one) => stack === Labels[stackLabel] || one !== `${stack}_default`,
    );
    const isOnHost = Container.NetworkMode === "host";
    return [finding("service/proxy-no-shared-network", Name, { ...args, networks, toExpose, isOnHost })];
  }
  if (near.every(({ needsOptIn }) => needsOptIn) && !traefikLabelsOf(spec).has("traefik.enable"))
    return [finding("service/proxy-not-enabled", Name, args)];
  if (near.some(({ provider }) => provider !== "swarm")) return [];
  if (proxyPortsOf({ ...spec, Container: { ...Container, Labels: {} } }) === undefined)
    return [finding("service/proxy-labels-misplaced", Name, args)];
  if (Object.keys(Labels).some((key) => /^traefik\..*\.loadbalancer\.server\./i.test(key))) return [];
  return [finding("service/proxy-no-port-label", Name, args)];
}

/** Describes a service as a proxy, or returns nothing if it isn't one. */
export function proxyOf(reader: StoreReader, spec: ServiceSpec): readonly Proxy[] {
  if (!mounts(spec, isDiscoverySocket) || !isTraefik(spec)) return [];
  const { Networks, NetworkMode } = spec.Container;
  const settings = providerSettings(spec);
  const isDocker = settings.some((one) => one.startsWith("docker"));
  // In Traefik 2, the Swarm provider is a mode of the Docker provider.
  const isSwarm = settings.some((one) => (isDocker ? /^docker\.swarmmode(=true)?$/ : /^swarm/).test(one));
  const exposed = () =>
    networkTable.list(reader).flatMap(({ id, name }) => (isExposed(reader, id) ? name : []));
  const networks = NetworkMode === "host" ? exposed() : Networks.map(({ Network }) => Network);
  const needsOptIn = settings.some((one) => one.endsWith(".exposedbydefault=false"));
  return [{ spec, networks, needsOptIn, provider: isSwarm ? "swarm" : isDocker ? "docker" : undefined }];
}

function mounts({ Container }: ServiceSpec, isSocket: (path: string) => boolean): boolean {
  return Container.Command.Mounts.some(({ Type, Source }) => Type === "bind" && isSocket(Source));
}
