// The allowlist for `weft doctor --bundle`. Bundles are attached to public bug reports, so a field is left out
// unless it is listed here. List only names, addresses, numbers, states and codes. Never list free text: any
// message can quote a command line, a mount option or a container's output.

import { isWeftError } from "../core/index.ts";

type Filter = (value: unknown) => unknown;

/** Keeps the space-separated scalar fields in `names`, and the `nested` ones. Lists are filtered by item. */
function keep(names: string, nested: Readonly<Record<string, Filter>> = {}): Filter {
  const filters = new Map([
    ...names.split(" ").map((name) => [name, scalars] as const),
    ...Object.entries(nested),
  ]);
  return function filter(value): unknown {
    if (Array.isArray(value)) return value.map(filter);
    if (typeof value !== "object" || value === null) return undefined;
    const fields = Object.entries(value).map(([name, field]) => [name, filters.get(name)?.(field)]);
    return Object.fromEntries(fields.filter(([, field]) => field !== undefined));
  };
}

function scalars(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(scalars);
  return ["string", "number", "boolean"].includes(typeof value) ? value : undefined;
}

const port = keep("Published Target Protocol Mode HostAddress");
const peer = keep("service stack container cidr except dns", { labels: (all) => Object.keys(all ?? {}) });
const rule = keep("ports", { from: peer, to: peer });
const kernelObject = keep("kind name link master mtu mac address destination gateway metric");
const logMessages = ["ready", "shutting down", "failed, retrying", "recovered", "repaired", "request failed"];

const sections = {
  version: keep("Version KernelVersion NodeVersion Arch Platform"),
  info: keep("Name NodeId NodeRole StartedAt MemoryBytes Networks Containers ContainersRunning"),
  cluster: keep("Nodes Managers DataPathPort WireguardSubnet HeartbeatTimeout RestartGrace", {
    Quorum: keep("Reached Required Unreachable Leader"),
  }),
  nodes: keep(
    "Id Hostname Version EtcdVersion Role Availability Status StatusCode Address DataAddress Joined",
    {
      Wireguard: keep("Endpoint Relay Path"),
    },
  ),
  services: keep("Id Updated Version Running Desired Converged FailedTask", {
    VirtualIPs: (byNetwork) => scalars(Object.values(byNetwork ?? {})),
    Spec: keep("Name Mode Replicas EndpointMode Balance", { Ports: port }),
    UpdateStatus: keep("State Changed"),
  }),
  tasks: keep("Id Name Service Node Networks Image DesiredState State Created Changed", { Ports: port }),
  containers: keep("Id Name Image Engine Created State Health Ports Networks IPAddresses"),
  networks: keep("Id Name Scope Driver EnableIPv4 EnableIPv6 Internal Attachable Exposed Interface", {
    IPAM: keep("Driver", { Config: keep("Subnet IPRange Gateway") }),
    Options: keep("encrypted parent com.docker.network.driver.mtu"),
  }),
  policies: keep("Name Scope", { Spec: keep("network mode", { select: peer, ingress: rule, egress: rule }) }),
  events: keep("Time Type Action", {
    Actor: keep("Name", { Attributes: keep("node service network container exitCode signal") }),
  }),
  log: keep("time level component job what node service network container status code", {
    msg: (text) => logMessages.find((known) => known === text),
    err: keep("type code errnoName call syscall"),
  }),
  links: keep("index name up operState mtu mac master lower", { kind: keep("kind name id port mode") }),
  addresses: keep("link address peer scope flags"),
  routes: keep("destination gateway via link priority table protocol type preferredSource mtu", {
    nextHops: keep("gateway via link weight"),
  }),
  "routing-rules": keep("family priority action table from to iif oif mark mask suppressPrefixLength flags"),
  "firewall-chains": keep("family table chain", { hook: keep("type hook priority policy devices") }),
  "firewall-rules": keep("family table chain rule"),
  // These can be slow. They come last so that a node that times out has already sent the rest.
  drift: keep("Drift Object UsedBy", { Expected: kernelObject, Found: kernelObject }),
  engines: keep("Name Version Tested"),
  doctor: keep("Level Reason Subject", {
    Args: keep(
      "code state version node nodes port isDirected link address subnet servers mtu used limit percent",
    ),
  }),
} satisfies Record<string, Filter>;

/** Functions that each return a section's unfiltered record, or a list of records. */
export type BundleSources = { readonly [Section in keyof typeof sections]?: () => unknown };

/** The only names that become files in a bundle, whatever a node sends. */
export const bundleSections = Object.keys(sections) as (keyof BundleSources)[]; // Object.keys() widens them

/** Keeps a part below the size limit for one RPC item. */
const recordsPerPart = 50;

/** Reads and filters each source. One that fails yields its error code, so that it can't hide the others. */
export async function* bundleParts(sources: BundleSources) {
  for (const Section of bundleSections.filter((name) => name in sources)) {
    try {
      const records = [await sources[Section]?.()].flat().map(sections[Section]);
      do yield { Section, Records: records.splice(0, recordsPerPart) };
      while (records.length > 0);
    } catch (error) {
      yield { Section, Records: [], Error: isWeftError(error) ? error.code : "INTERNAL" };
    }
  }
}
