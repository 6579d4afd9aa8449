import {
  addressPart,
  type Id,
  type IpAddress,
  isWeftError,
  newId,
  parseAddress,
  privateText,
  WeftError,
} from "../../../core/index.ts";
import { isKernelError, type KernelError } from "../../../linux/kernel/index.ts";
import { extraAddresses } from "../../policy-rules/index.ts";
import { type PortSpec, parseExposed, parseExposedRange, parsePortSpecs } from "../../ports/index.ts";
import type { CommitKind } from "../commit/commit.ts";
import { type CnmContext, throwIfAborted } from "../context/context.ts";
import { withNameLocks } from "../context/locks.ts";
import { connect } from "../endpoints/connect.ts";
import {
  checkEndpoint,
  checkJoin,
  type EndpointOptions,
  type JoinOptions,
  type OtherJoin,
  withInterfaceName,
} from "../endpoints/endpoint-options.ts";
import { sandboxOwner } from "../plans/owners.ts";
import { sandboxSysctls } from "../plans/sysctl-options.ts";
import { networkOf, sandboxOf } from "../records/lookups.ts";
import { checkHostname, checkName, checkResolverToken } from "../records/names.ts";
import type { ContainerLabels, HostEntry, SandboxRecord } from "../records/records.ts";
import { deleteSandbox } from "./delete-sandbox.ts";
import { handoverFacts, type NetnsOptions, netnsFacts, waitForPreviousSandboxes } from "./sandbox-netns.ts";

export interface SandboxOptions extends NetnsOptions {
  /** The sandbox ID. A deleted sandbox's ID may be reused. Default: a random ID. */
  readonly id?: Id;
  readonly hostname?: string;
  readonly domainName?: string;
  /** Extra /etc/hosts entries, keyed by hostname. `host-gateway` expands to the host's address. */
  readonly extraHosts?: Readonly<Record<string, string | readonly string[]>>;
  /** Network namespace sysctls in dotted form, such as `net.ipv4.ip_unprivileged_port_start`. */
  readonly sysctls?: Readonly<Record<string, string>>;
  /** Like `sysctls`, which override them, but skipped if the kernel rejects them. @experimental */
  readonly defaultSysctls?: Readonly<Record<string, string>>;
  /** Name servers, search domains and resolver options. Default: the host's. */
  readonly dns?: readonly string[];
  readonly dnsSearch?: readonly string[];
  readonly dnsOptions?: readonly string[];
  /** Ports to publish, in Docker's syntax: `8080:80`, `127.0.0.1::53/udp`, `[::1]:8000-8010:80`. */
  readonly ports?: readonly string[];
  /** Ports that are already parsed, instead of `ports`. @internal */
  readonly portSpecs?: readonly PortSpec[];
  /** Ports the container listens on, such as `80/tcp`. `publishAll` maps them to free host ports. */
  readonly exposedPorts?: readonly string[];
  readonly publishAll?: boolean;
  /**
   * Labels for policy selectors. Default: none. With `unknown`, policies block the sandbox's traffic until
   * Sandbox.update() sets them.
   * @experimental
   */
  readonly labels?: ContainerLabels | "unknown";
  readonly signal?: AbortSignal;
}

/** An endpoint that is created together with its sandbox. */
export interface InitialEndpoint extends EndpointOptions, Omit<JoinOptions, "signal"> {
  readonly network: Id;
  /** Defaults to the container name. */
  readonly name?: string;
}

/**
 * Creates a sandbox with its namespace, files and endpoints, rolling back on failure. The sandbox and its
 * first endpoint are committed in one transaction. Throws SANDBOX_EXISTS, INVALID_NAME, INVALID_ADDRESS,
 * INVALID_OPTION, KERNEL, or any error from {@link connect}.
 */
export async function createSandbox(
  context: CnmContext,
  containerId: string,
  options: SandboxOptions,
  endpoints: readonly InitialEndpoint[],
): Promise<SandboxRecord> {
  try {
    throwIfAborted(options.signal);
    checkName("container", containerId);
    await waitForPreviousSandboxes(context, options);
    // The draft reserves the name and the namespace.
    const { id } = await withNameLocks(context, "container", [containerId], async () => {
      const draft = draftSandbox(context, containerId, options);
      context.tables.assertContainerNameFree(containerId);
      await context.commit({ sandboxes: [draft] }, "memory");
      return draft;
    });
    const setState = (state: SandboxRecord["state"], kind: CommitKind) =>
      context.locks.run(sandboxOwner(id), async () =>
        context.commit({ sandboxes: [{ ...sandboxOf(context, id), state }] }, kind),
      );
    try {
      for (const { network, ...rest } of endpoints)
        await connect(context, { network, sandbox: id, endpoint: rest, join: rest });
      if (endpoints.length === 0) await setState("creating", "atomic");
    } catch (error) {
      await rollBackSandbox(context, id);
      throw error;
    }
    await setState("ready", "deferred");
    return sandboxOf(context, id);
  } catch (error) {
    throw explainKernelError(error, options);
  }
}

/** Deletes a sandbox whose creation failed. Failures are reported as events. */
async function rollBackSandbox(context: CnmContext, id: Id): Promise<void> {
  await deleteSandbox(context, id, "forced").catch((error: unknown) => {
    if (!isWeftError(error, "SANDBOX_NOT_FOUND"))
      // another caller may have deleted it
      context.events.emit({ event: "removal-failed", what: sandboxOwner(id), error });
  });
  await context.background.settled(sandboxOwner(id));
}

/**
 * Validates sandbox options without creating anything. Throws the subset of {@link createSandbox} errors that
 * can be detected without allocating resources or modifying the host.
 */
export function checkSandbox(
  context: CnmContext,
  containerId: string,
  options: SandboxOptions,
  endpoints: readonly InitialEndpoint[],
): void {
  checkName("container", containerId);
  try {
    const draft = draftSandbox(context, containerId, options);
    const others: OtherJoin[] = [];
    for (const { network: id, name = containerId, ...endpoint } of endpoints) {
      const network = networkOf(context, id);
      const join = withInterfaceName(endpoint, endpoint.options);
      checkJoin(context, network, draft, others, join);
      checkEndpoint(context, network, name, endpoint);
      others.push({ network, ifname: join.interfaceName });
    }
  } catch (error) {
    throw explainKernelError(error, options);
  }
}

/** The resolver's port on 127.0.0.11. Above Linux's default ephemeral range, which ends at 60999. */
const resolverPort = 61053;

export function draftSandbox(
  context: CnmContext,
  containerId: string,
  options: SandboxOptions,
): SandboxRecord {
  const { id, hostname = "", domainName = "", hostNetns = false, netnsPath } = options;
  const { labels = { given: {}, ofImage: {} } } = options;
  checkSandboxSettings(options);
  const existing = id === undefined ? undefined : context.tables.sandboxes.get(id);
  if (existing !== undefined && existing.state !== "deleting")
    throw new WeftError(
      "SANDBOX_EXISTS",
      `sandbox ${id} already exists for container ${existing.containerId}`,
    );
  checkNamespaces(options);
  const extraHosts = extraHostsOf(context, options.extraHosts ?? {});
  const namespace = { hostNetns, foreign: netnsPath !== undefined };
  const sysctls = sandboxSysctls(options.sysctls ?? {}, namespace);
  return {
    id: id ?? newId(context.random),
    containerId,
    state: "draft",
    hostname,
    domainName,
    hostNetns,
    externalNetns: netnsPath,
    ...(options.handover === true ? handoverFacts(context) : netnsFacts(context, options, sysctls)),
    sysctls,
    ...(options.defaultSysctls && { defaultSysctls: sandboxSysctls(options.defaultSysctls, namespace) }),
    extraHosts,
    dns: (options.dns ?? []).map(parseAddress),
    dnsSearch: [...(options.dnsSearch ?? [])],
    dnsOptions: [...(options.dnsOptions ?? [])],
    hostResolvConf: context.facts.resolvConf({ hostNetns }),
    ports: wantedPorts(options),
    bindings: [],
    ...(labels !== "unknown" && { labels }),
    dnsPort: resolverPort,
  };
}

/**
 * Validates a sandbox's names, DNS settings and labels, which mean the same on every host. Throws INVALID_NAME,
 * INVALID_ADDRESS or INVALID_OPTION.
 */
export function checkSandboxSettings(options: SandboxOptions): void {
  const { hostname = "", domainName = "", labels = "unknown" } = options;
  if (labels !== "unknown") extraAddresses(labels.given);
  checkHostname("hostname", hostname);
  checkHostname("domain name", domainName);
  for (const [name, given] of Object.entries(options.extraHosts ?? {})) {
    if (name === "") throw new WeftError("INVALID_NAME", "invalid extra host: name is empty");
    checkHostname("extra host", name);
    for (const address of [given].flat()) if (address !== hostGateway) parseAddress(address);
  }
  for (const address of options.dns ?? []) parseAddress(address);
  for (const domain of options.dnsSearch ?? []) checkResolverToken("search domain", domain);
  for (const option of options.dnsOptions ?? []) checkResolverToken("resolver option", option);
}

/** Throws INVALID_OPTION if the namespace options conflict. */
function checkNamespaces({
  hostNetns = false,
  netnsPath,
  userNamespace = false,
  handover,
}: SandboxOptions): void {
  if (handover === true && netnsPath === undefined)
    throw new WeftError(
      "INVALID_OPTION",
      "the handover option requires the path to the engine's network namespace",
    );
  if (hostNetns && netnsPath !== undefined) {
    throw new WeftError(
      "INVALID_OPTION",
      "a sandbox cannot use both the host network namespace and a namespace path",
    );
  }
  if (userNamespace && (hostNetns || netnsPath !== undefined)) {
    throw new WeftError(
      "INVALID_OPTION",
      "a sandbox in an existing network namespace cannot have its own user namespace",
    );
  }
}

/** Placeholder for the host's address in extra hosts. */
const hostGateway = "host-gateway";

/** Parses extra /etc/hosts entries. Throws INVALID_ADDRESS or INVALID_OPTION. */
function extraHostsOf(
  context: CnmContext,
  hosts: Readonly<Record<string, string | readonly string[]>>,
): readonly HostEntry[] {
  return Object.entries(hosts).flatMap(([name, given]) => {
    const values = typeof given === "string" ? [given] : given;
    const addresses = values.flatMap((text) =>
      text === hostGateway ? hostAddresses(context) : [parseAddress(text)],
    );
    return addresses.map((address) => ({ name, address }));
  });
}

/** Resolves `host-gateway` to the configured addresses, or else the `bridge` network's gateways. */
function hostAddresses({ tables, hostGatewayAddresses }: CnmContext): readonly IpAddress[] {
  if (hostGatewayAddresses.length > 0) return hostGatewayAddresses;
  const pools = tables.predefined("bridge")?.pools ?? [];
  const gateways = pools.flatMap(({ gateway }) => (gateway === undefined ? [] : [addressPart(gateway)]));
  if (gateways.length > 0) return gateways;
  throw new WeftError(
    "INVALID_OPTION",
    "unable to derive the IP value for host-gateway: there is no default bridge network and host-gateway-ips is not set",
  );
}

/** Limit for `publishAll`, so that an image's exposed ports cannot exhaust the host's ports. */
const maxPublishAll = 1024;

/** Returns `ports`, plus the remaining exposed ports if `publishAll` is set. Throws INVALID_PORT. */
function wantedPorts({
  ports = [],
  portSpecs,
  exposedPorts = [],
  publishAll = false,
}: SandboxOptions): readonly PortSpec[] {
  const explicit = portSpecs ?? parsePortSpecs(ports);
  const count = exposedPorts
    .map(parseExposedRange)
    .reduce((sum, { first, last }) => sum + last - first + 1, 0);
  if (!publishAll) return explicit;
  if (count > maxPublishAll)
    throw new WeftError(
      "INVALID_PORT",
      `cannot publish all ${count} exposed ports: the limit is ${maxPublishAll}. Publish the ones you need with -p`,
    );
  const exposed = exposedPorts.flatMap(parseExposed);
  const open = new Set(explicit.map(({ protocol, port }) => `${port}/${protocol}`));
  return [...explicit, ...exposed.filter(({ protocol, port }) => !open.has(`${port}/${protocol}`))];
}

/**
 * Converts a kernel error to INVALID_OPTION if an option caused it: an unsupported sysctl or value, or a path
 * that is not a network namespace. Other errors are returned unchanged.
 */
function explainKernelError(error: unknown, { sysctls = {}, netnsPath }: SandboxOptions): unknown {
  if (!isKernelError(error)) return error;
  const message = explainSysctlError(error, sysctls) ?? explainNetnsError(error, netnsPath);
  return message === undefined ? error : new WeftError("INVALID_OPTION", message, { cause: error });
}

function explainSysctlError(
  { call, errnoName, details }: KernelError,
  sysctls: Readonly<Record<string, string>>,
): string | undefined {
  if (call !== "write") return undefined;
  const found = Object.entries(sysctls).find(
    ([name]) => details.object === `sysctl ${name.replaceAll(".", "/")}`,
  );
  if (found === undefined) return undefined;
  const [name, value] = found;
  switch (errnoName) {
    case "ENOENT":
      return `sysctl ${JSON.stringify(name)} is not allowed: this kernel does not provide it in network namespaces`;
    case "EACCES":
    case "EPERM":
      return `sysctl ${JSON.stringify(name)} is not allowed: it is not writable`;
    case "EINVAL":
    case "ERANGE":
      return `invalid value for sysctl ${name}: the kernel rejected ${privateText(value)}`;
    default:
      return undefined;
  }
}

function explainNetnsError(
  { call, errnoName, details }: KernelError,
  path: string | undefined,
): string | undefined {
  const { object, reason } = details;
  if (path === undefined || typeof object !== "string") return undefined;
  const invalid = `invalid network namespace ${JSON.stringify(path)}`;
  if (object === path && reason !== undefined) return `${invalid}: it is ${reason}`;
  if (call === "setns" && errnoName === "EINVAL") return `${invalid}: it is not a network namespace`;
  if (call !== "open" || object !== path) return undefined;
  return `${invalid}: ${errnoName === "ENOENT" ? "no such file" : `cannot open the file (${errnoName})`}`;
}
