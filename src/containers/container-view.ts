import { readFileSync } from "node:fs";
import type {
  Container,
  ContainerEndpoint,
  ContainerProcess,
  ContainerState,
  ContainerStatus,
  ContainerSummary,
} from "../api/index.ts";
import { addressPart, durationText, familyOf, type IpAddress, isIpv6, timeText } from "../core/index.ts";
import { activeAddresses, type EndpointRecord, type Sandbox as ModelSandbox } from "../network/cnm/index.ts";
import { formatPortSpec, type PortBinding } from "../network/ports/index.ts";
import { engineOf, isEngineOwned } from "./container-engine.ts";
import type { ContainerRecord } from "./container-record.ts";

/** A container's record and its sandbox, which is undefined while the container is stopped. */
export interface ContainerDetails {
  readonly record: ContainerRecord;
  readonly model: ModelSandbox | undefined;
  /** False if the container shares the namespace of another container that has been removed. */
  readonly hasNamespace: boolean;
  readonly health?: ContainerState["Health"];
  readonly networkName: (id: string) => string;
}

export function statusOf({ process, restarting, ending, config }: ContainerRecord): ContainerStatus {
  // Engines detach a container when it stops, so weft only knows the running ones.
  if (process !== undefined || isEngineOwned(config)) return "running";
  if (restarting === true) return "restarting";
  return ending === undefined ? "created" : "exited";
}

/** Builds the inspect response for a container. */
export function containerView(
  { record, model, health, networkName }: ContainerDetails,
  logPath: string,
): Container {
  const endpoints = model?.endpoints() ?? [];
  const Ports = record.config.Ports.map((port) => (typeof port === "string" ? port : formatPortSpec(port)));
  return {
    Id: record.id,
    Name: record.name,
    Created: timeText(record.created),
    Labels: record.config.Labels,
    ...(record.image !== undefined && { Image: record.image }),
    State: { ...stateView(record), ...(health && { Health: health }) },
    Config: { ...record.config, Name: record.name, Networks: [...record.networks], Ports },
    SandboxKey: model?.key ?? "",
    LogPath: record.config.Command === undefined ? "" : logPath,
    NetworkMode: record.config.NetworkMode,
    Networks: Object.fromEntries(
      endpoints.map((endpoint) => [networkName(endpoint.networkId), endpointView(endpoint.record(), record)]),
    ),
    Ports: portsView(model?.ports() ?? []),
  };
}

function stateView(record: ContainerRecord): ContainerState {
  const { process, ending, startedAt, restarts } = record;
  return {
    Status: statusOf(record),
    Running: statusOf(record) === "running",
    Pid: process?.identity.pid ?? 0,
    ExitCode: process === undefined ? (ending?.code ?? null) : null,
    Error: process === undefined ? (ending?.error ?? "") : "",
    RestartCount: restarts,
    StartedAt: timeText(startedAt),
    FinishedAt: process === undefined ? timeText(ending?.at) : "",
  };
}

export function endpointView(endpoint: EndpointRecord, container: ContainerRecord): ContainerEndpoint {
  const { join } = endpoint;
  const gateways = join?.result?.gateways ?? [];
  const four = addressOf(endpoint, 4);
  const six = addressOf(endpoint, 6);
  const gatewayOf = (wanted: (one: IpAddress) => boolean) => gateways.find(wanted) ?? "";
  return {
    NetworkID: endpoint.network,
    EndpointID: endpoint.id,
    Gateway: gatewayOf((one) => !isIpv6(one)),
    IPAddress: four.replace(/\/.*/, ""),
    IPPrefixLen: prefixLength(four),
    IPv6Gateway: gatewayOf(isIpv6),
    GlobalIPv6Address: six.replace(/\/.*/, ""),
    GlobalIPv6PrefixLen: prefixLength(six),
    MacAddress: endpoint.macAddress ?? "",
    Interface: join?.ifname ?? "",
    Aliases: [...endpoint.aliases],
    DNSNames: [
      ...new Set([container.name, ...endpoint.aliases, container.id.slice(0, 12), container.config.Hostname]),
    ].filter((name) => name !== ""),
    GwPriority: join?.priority ?? 0,
    DriverOpts: { ...endpoint.options },
  };
}

function prefixLength(address: string): number {
  return address === "" ? 0 : Number(address.slice(address.indexOf("/") + 1));
}

function portsView(bindings: readonly PortBinding[]): Container["Ports"] {
  const ports: Record<string, { HostIp: string; HostPort: string }[]> = {};
  for (const { protocol, port, hostAddress, hostPort } of bindings) {
    const key = `${port}/${protocol}`;
    ports[key] ??= [];
    ports[key].push({ HostIp: hostAddress, HostPort: String(hostPort) });
  }
  return ports;
}

/** Builds a container's list entry. `now` is Unix time in ms. */
export function summaryView(details: ContainerDetails, now: number): ContainerSummary {
  const { record, model, networkName } = details;
  const endpoints = model?.endpoints().map((endpoint) => endpoint.record()) ?? [];
  const { Image = model?.info().engineImage, Entrypoint = [], Args = [] } = record.config.Command ?? {};
  const Engine = engineOf(record.config, model?.info().handover === true);
  return {
    Id: record.id,
    Name: record.name,
    ...(Image !== undefined && { Image }),
    Command: [...Entrypoint, ...Args].join(" "),
    Created: timeText(record.created),
    State: statusOf(record),
    Status:
      Engine === undefined
        ? statusText(details, now)
        : `Up ${durationText(now - record.created)} (${Engine})`,
    ...(record.process && details.health && { Health: details.health.Status }),
    Ports: portsText([...(model?.ports() ?? []), ...(model?.info().engineBindings ?? [])]),
    Labels: record.config.Labels,
    Networks:
      endpoints.length > 0
        ? endpoints.map(({ network }) => networkName(network))
        : record.networks.map(({ Network }) => Network),
    IPAddresses: endpoints.flatMap(activeAddresses).map(({ address }) => addressPart(address)),
    ...(Engine !== undefined && { Engine }),
  };
}

/** Formats the state as `docker ps` does: `Up 3 minutes`, `Exited (0) 2 hours ago`, `Created`. */
function statusText({ record, hasNamespace, health }: ContainerDetails, now: number): string {
  const { process, ending } = record;
  const check =
    health === undefined ? "" : ` (${health.Status === "starting" ? "health: " : ""}${health.Status})`;
  if (process !== undefined)
    return `Up ${durationText(now - process.startedAt)}${check}${hasNamespace ? "" : " (network removed)"}`;
  if (ending === undefined) return record.config.Command === undefined ? "Open" : "Created";
  const code = ending.code === null ? "unknown" : String(ending.code);
  const ago = `${durationText(now - ending.at)} ago`;
  return record.restarting === true ? `Restarting (${code}) ${ago}` : `Exited (${code}) ${ago}`;
}

/**
 * Formats ports as `docker ps` does: `0.0.0.0:8080->80/tcp, [::]:8080->80/tcp`. Consecutive ports become one
 * range.
 */
function portsText(bindings: readonly PortBinding[]): string {
  const ordered = bindings.toSorted(
    (a, b) =>
      familyOf(a.hostAddress) - familyOf(b.hostAddress) ||
      a.hostAddress.localeCompare(b.hostAddress) ||
      a.protocol.localeCompare(b.protocol) ||
      a.hostPort - b.hostPort,
  );
  const rows: { readonly first: PortBinding; last: PortBinding }[] = [];
  for (const binding of ordered) {
    const row = rows.at(-1);
    if (row !== undefined && follows(row.last, binding)) row.last = binding;
    else rows.push({ first: binding, last: binding });
  }
  return rows.map(({ first, last }) => rowText(first, last)).join(", ");
}

function follows(last: PortBinding, next: PortBinding): boolean {
  return (
    next.hostAddress === last.hostAddress &&
    next.protocol === last.protocol &&
    next.hostPort === last.hostPort + 1 &&
    next.port === last.port + 1
  );
}

function rowText(first: PortBinding, last: PortBinding): string {
  const host = isIpv6(first.hostAddress) ? `[${first.hostAddress}]` : first.hostAddress;
  const range = (from: number, to: number) => (from === to ? String(from) : `${from}-${to}`);
  return `${host}:${range(first.hostPort, last.hostPort)}->${range(first.port, last.port)}/${first.protocol}`;
}

/** USER_HZ, the unit of CPU times in proc_pid_stat(5). It is 100 on all supported architectures. */
const ticksPerSecond = 100;

/** Returns a process's row for `weft top`, or undefined if it has exited. */
export function processView(pid: number): ContainerProcess | undefined {
  try {
    const [stat, status, cmdline] = ["stat", "status", "cmdline"].map((name) =>
      readFileSync(`/proc/${pid}/${name}`, "utf8"),
    ) as [string, string, string]; // one string per file
    // Start at field 3. Field 2 is the parenthesized process name, which may contain any character.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    const numberOf = (key: string) => Number(new RegExp(`^${key}:\\s*(\\d+)`, "m").exec(status)?.[1] ?? 0);
    const name = stat.slice(stat.indexOf("(") + 1, stat.lastIndexOf(")"));
    return {
      Pid: pid,
      ParentPid: Number(fields[4 - 3]),
      Uid: numberOf("Uid"),
      CpuSeconds: (Number(fields[14 - 3]) + Number(fields[15 - 3])) / ticksPerSecond,
      MemoryBytes: numberOf("VmRSS") * 1024,
      Command: cmdline === "" ? `[${name}]` : cmdline.replaceAll("\0", " ").trimEnd(),
    };
  } catch {
    return undefined; // the process exited
  }
}

/** Returns an endpoint's IPv4 or IPv6 address in CIDR notation, or "" if it has none. */
export function addressOf(record: EndpointRecord, family: 4 | 6): string {
  return (
    activeAddresses(record)
      .map(({ address }) => address)
      .find((one) => familyOf(addressPart(one)) === family) ?? ""
  );
}
