// Turns what weft knows about a dead end into findings. These are pure functions.

import { defineFindings, type Finding, type TraceCause } from "../../../api/index.ts";
import { capitalized, type Id, type IpAddress, isLoopback } from "../../../core/index.ts";
import { agoText, attemptText, currentMs, type FailedAttempt } from "../../../policy/index.ts";
import type { ContainerState, LoggedError, Neighbor } from "../protocol/application-rpcs.ts";
import { hostGatewayAdvice } from "../verdict/names.ts";
import { latestError, recurringErrors } from "./log-errors.ts";

const finding = defineFindings({
  "trace/no-task/name-owner": (a: Lookup) => ["problem", `${a.client} cannot resolve ${a.name}.`],
  "trace/unknown-name/name-owner": (a: Lookup) => ["problem", `${a.client} cannot resolve ${a.name}.`],
  "trace/no-task/down": (a: Advised) => ["problem", a.message, a.advice],
  "trace/app-failing/down": (a: Advised) => ["problem", a.message, a.advice],
  "trace/server-down": (a: Advised) => ["note", a.message, a.advice],
  "trace/attempt": (a: { client: string; message: string }) => [
    "note",
    `${a.client} failed to ${a.message}.`,
  ],
  "trace/logged-error": (a: LogLine & { sinceMs: number; advice: string }) => [
    "note",
    `${a.container} logged an error ${agoText(a.sinceMs)}: "${a.line}".`,
    a.advice,
  ],
  "trace/app-failing/recurring-error": (
    a: LogLine & { count: number; sinceMs: number; advice: string; kind: string },
  ) => [
    a.kind === "rejection" ? "warning" : "problem",
    `${a.container} keeps logging an error (at least ${a.count} times, the last ${agoText(a.sinceMs)}): "${a.line}".`,
    a.advice,
  ],
  "trace/http/redirect-loop": (a: LogLine & { sinceMs: number }) => [
    "problem",
    `${a.container} keeps redirecting clients in a loop, the last time ${agoText(a.sinceMs)}: "${a.line}".`,
    "If a proxy terminates TLS, have it send X-Forwarded-Proto, and have the application trust that header.",
  ],
  "trace/last-line": (a: LogLine) => ["note", `Last log line of ${a.container}: "${a.line}".`],
  "trace/previous-owner": (a: { container: string; address: string; sinceMs: number; target: string }) => [
    "note",
    `${a.container} had the address ${a.address} until ${agoText(a.sinceMs)}.`,
    `Addresses change, so use the name: ${a.target}.`,
  ],
  "trace/host-gateway": (a: { advice: string }) => [
    "note",
    "That name is not defined by default on Linux.",
    a.advice,
  ],
  "trace/other-network": (a: Lookup & { own: readonly string[]; theirs: readonly string[] }) => [
    "note",
    `${a.client} was on network ${a.own.join(", ")}, and ${a.name} is on ${a.theirs.join(", ")}.`,
    "Put both on the same network.",
  ],
  "trace/listening-now": (a: { host: string; port: number }) => [
    "note",
    `${a.host} is listening on ${a.port} now, so it may have been starting.`,
  ],
  "trace/other-ports": (a: { host: string; ports: string; port: number }) => [
    "note",
    `${a.host} listens on ${a.ports || "no port"}, not on ${a.port}.`,
  ],
  "trace/listening-neighbor": (a: {
    hosts: readonly string[];
    port: number | undefined;
    isMeant: boolean;
  }) => [
    "note",
    `On the same network, ${a.hosts.join(", ")} ${a.hosts.length === 1 ? "listens" : "listen"} on ${a.port}.`,
    a.isMeant ? `Connect to ${a.hosts.map((host) => `${host}:${a.port}`).join(" or ")} instead.` : "",
  ],
  "trace/known-servers": (a: { servers: readonly string[] }) => [
    "note",
    `Servers on its networks include ${a.servers.join(", ")}.`,
  ],
  "trace/localhost": (a: { ownPort: number | undefined }) => [
    "note",
    `In a container, localhost is the container itself.${a.ownPort === undefined ? "" : ` If this is a health check, it needs port ${a.ownPort}.`}`,
    "Use the name of the server's container or service. For a server on the host, use host.docker.internal with `--add-host host.docker.internal:host-gateway`.",
  ],
  "trace/ipv6-localhost": (a: { port: number | undefined }) => [
    "note",
    "That is localhost over IPv6, which a server that listens on 0.0.0.0 does not accept.",
    `Connect to 127.0.0.1:${a.port} instead of localhost, or make the server listen on IPv6 (::).`,
  ],
});

type Lookup = { client: string; name: string };
type Advised = { message: string; advice: string };
type LogLine = { container: string; line: string };

/** A container's state, and its node. */
export type LocatedState = ContainerState & { readonly node: Id; readonly hostname: string };

/** A container, or a service and the task that best explains its state. */
export interface Subject {
  /** `hasCompleted` is set for a job that isn't running, and whose last task succeeded. */
  readonly service?: {
    readonly name: string;
    readonly problem: string | undefined;
    readonly hasCompleted?: boolean;
  };
  readonly state: LocatedState | undefined;
}

/** Where a connection ended, and what is around it. */
export interface DeadEnd {
  readonly client: string;
  readonly to: string;
  readonly port: number | undefined;
  /** Unset if `to` didn't resolve. */
  readonly address: IpAddress | undefined;
  readonly isToItself: boolean;
  /** Set for a name, or an address on the client's own network, that belongs to nobody. */
  readonly isVacant: boolean;
  readonly subject: Subject | undefined;
  /** The containers that share a network with the client. */
  readonly neighbors: readonly Neighbor[];
}

/** Causes that the server's own output is likely to explain. */
const serverCauses: readonly TraceCause[] = ["no-task", "not-accepting", "http", "tls"];
const maxListed = 5;
/** How old an error may be to explain why a server fails now, or why it exited. */
const recentMs = 15_000;

/** Returns what explains a connection that failed for `cause`. */
export function deadEndFindings(cause: TraceCause, end: DeadEnd): readonly Finding[] {
  const { client, to: name, address, subject, neighbors } = end;
  const message = subject && problemText(subject);
  const isSilent =
    cause === "no-listener" &&
    neighbors.some(({ container, ports }) => container === subject?.state?.container && ports.length === 0);
  const isDown = message !== undefined || isSilent || cause === "not-accepting";
  const details = subject && (isDown || serverCauses.includes(cause)) ? detailsOf(subject, isDown) : [];
  if (subject === undefined || message === undefined)
    return [...details, ...(previousOwner(end) ?? meantNeighbor(end))];

  // A stopped container's name is forwarded, so it can also fail on an upstream server.
  const status = subject.state?.status;
  const isMissing =
    address === undefined && (cause === "unknown-name" || (cause === "dns-error" && status === "exited"));
  const reason = status === "running" ? "trace/unknown-name/name-owner" : "trace/no-task/name-owner";
  // A rule or a missing network has to be fixed as well, so its advice comes first.
  const isOnlyProblem = isMissing || cause === "no-listener" || serverCauses.includes(cause);
  return [
    ...(isMissing ? [finding(reason, name, { client, name })] : []),
    finding("trace/server-down", name, { message, advice: isOnlyProblem ? logAdvice(subject) : "" }),
    ...details,
  ];
}

/** Recognizes a hard-coded address whose container has moved on. */
function previousOwner({ to, address, port, neighbors }: DeadEnd): readonly Finding[] | undefined {
  const [previous] = neighbors
    .flatMap(({ container, host, stoppedMs }) =>
      stoppedMs === undefined ? [] : { container, host, stoppedMs },
    )
    .sort((a, b) => a.stoppedMs - b.stoppedMs);
  if (previous === undefined || address !== to) return undefined;
  const { container, host, stoppedMs: sinceMs } = previous;
  const now = neighbors.find((one) => one.container === container && one.stoppedMs === undefined);
  if (now?.addresses.some((one) => one === address)) return undefined;
  const target = `${now?.host ?? host}:${port}`;
  return [finding("trace/previous-owner", container, { container, address, sinceMs, target })];
}

/** Says what keeps a service or container from serving, if anything does. */
export function problemText({ service, state }: Subject): string | undefined {
  if (service?.problem !== undefined) return `${capitalized(service.problem.replace(/\.$/, ""))}.`;
  if (state === undefined || service !== undefined) return undefined;
  const { container, hostname, status, exit, health, networks, engine } = state;
  const name = `${container} on ${hostname}`;
  if (status === "created") return `${name} has not been started.`;
  if (status === "paused") return `${name} is paused.`;
  if (status !== "running") {
    const ago = exit ? ` ${agoText(exit.sinceMs)}` : "";
    const code = typeof exit?.code === "number" ? ` with code ${exit.code}` : "";
    const how = exit?.isOomKilled ? `ran out of memory${ago}` : `exited${ago}${code}`;
    return `${name} ${how}${status === "restarting" ? ", and is restarting" : ""}.`;
  }
  if (health?.status === "unhealthy") return `${name} is failing its health check: "${health.output}".`;
  if (health?.status === "starting")
    return `${name} has not passed its health check yet${health.output && `: "${health.output}"`}.`;
  return engine !== "weft" && networks.length === 0
    ? `${name} is running, but not on a weft network.`
    : undefined;
}

/** Quotes the latest occurrence of an error. */
export function errorFinding(
  container: string,
  { text: line, agesMs: [sinceMs = 0] }: LoggedError,
  advice = "",
): Finding {
  return finding("trace/logged-error", container, { container, line, sinceMs, advice });
}

/** Reports the errors that a container keeps logging, and that `isWanted`. `service` is the one that it is a task of. */
export function recurringFindings(
  state: LocatedState,
  service: string | undefined,
  isWanted: (line: string, kind: LoggedError["kind"]) => boolean = () => true,
): readonly Finding[] {
  const { container, engine, hostname } = state;
  const advice = service
    ? `See \`weft service logs ${service}\`.`
    : `See \`${engine} logs ${container}\` on ${hostname}.`;
  return recurringErrors(state)
    .filter(({ text, kind }) => isWanted(text, kind))
    .map(({ text: line, kind, agesMs }) => {
      const facts = { container, line, kind, count: agesMs.length, sinceMs: agesMs[0] ?? 0, advice };
      return finding(
        kind === "loop" ? "trace/http/redirect-loop" : "trace/app-failing/recurring-error",
        container,
        facts,
      );
    });
}

/** Introduces the diagnosis of an attempt. */
export function attemptFinding(client: string, attempt: FailedAttempt): Finding {
  return finding("trace/attempt", client, { client, message: attemptText(attempt) });
}

/** Returns what a container was failing to reach, and what it logged. Any last line may explain why it `isDown`. */
function detailsOf({ state }: Subject, isDown: boolean): readonly Finding[] {
  if (state === undefined) return [];
  const { container, failed, errors } = state;
  // The last error of a container that has stopped never gets old.
  const error = latestError(
    errors,
    state.status === "running" ? recentMs : (state.exit?.sinceMs ?? 0) + recentMs,
  );
  const attempt = failed.find(({ sinceLastMs }) => state.status !== "running" || sinceLastMs < currentMs);
  const line = isDown ? state.lastLogLine : undefined;
  return [
    ...(attempt ? [attemptFinding(container, attempt)] : []),
    ...(attempt && "address" in attempt && attempt.address === "::1"
      ? [finding("trace/ipv6-localhost", container, { port: attempt.port })]
      : []),
    ...(error && error.text !== line ? [errorFinding(container, error)] : []),
    ...(line ? [finding("trace/last-line", container, { container, line })] : []),
  ];
}

/** Returns the command that shows more. */
export function logAdvice({ service, state }: Subject): string {
  if (state?.status === "running" && state.engine !== "weft" && state.networks.length === 0 && !service)
    return `Connect it to the client's network with \`${state.engine} network connect NETWORK ${state.container}\`.`;
  const trace = state?.failed.length ? `, and \`weft trace ${service?.name ?? state.container}\`` : "";
  if (service)
    return `See \`weft service ps ${service.name}\` and \`weft service logs ${service.name}\`${trace}.`;
  return state ? `See \`${state.engine} logs ${state.container}\` on ${state.hostname}${trace}.` : "";
}

/**
 * Explains a container that can't send probes, from its state and from what it last tried. `server` is whatever
 * has the name that it failed to resolve.
 */
export function ownFailure(
  subject: Subject,
  { neighbors, server }: { readonly neighbors: readonly Neighbor[]; readonly server?: Subject | undefined },
): readonly Finding[] {
  const { state, service } = subject;
  const reason = state?.failed.length ? "trace/app-failing/down" : "trace/no-task/down";
  const advice = logAdvice({ ...subject, state: state && { ...state, failed: [] } });
  return [
    finding(reason, service?.name ?? state?.container, { message: problemText(subject) ?? "", advice }),
    ...detailsOf(subject, true),
    ...(state ? explainLastAttempt(state, neighbors, server) : []),
  ];
}

function explainLastAttempt(
  { container: client, failed: [attempt], exit, networks: own }: ContainerState,
  neighbors: readonly Neighbor[],
  server: Subject | undefined,
): readonly Finding[] {
  if (attempt === undefined) return [];
  if (attempt.outcome === "unresolved") {
    const { name } = attempt;
    const advice = hostGatewayAdvice(name);
    if (advice !== undefined) return [finding("trace/host-gateway", name, { advice })];
    if (server === undefined) return name.includes(".") ? [] : knownServers(neighbors);
    const message = problemText(server);
    if (message !== undefined)
      return [finding("trace/server-down", name, { message, advice: logAdvice(server) })];
    const theirs = server.state?.networks ?? [];
    if (theirs.some((network) => own.includes(network))) return [];
    return [finding("trace/other-network", name, { client, name, own, theirs })];
  }
  const { address, port } = attempt;
  if (!isLoopback(address)) {
    const dialed = neighbors.find(({ addresses }) => addresses.includes(address));
    if (dialed === undefined) return [];
    const { host, ports } = dialed;
    if (!ports.includes(port))
      return [
        finding("trace/other-ports", host, { host, port, ports: ports.slice(0, maxListed).join(", ") }),
      ];
    return attempt.outcome === "refused" ? [finding("trace/listening-now", host, { host, port })] : [];
  }
  // If the container didn't give up by itself, it was probably its health check that dialed localhost.
  const hasGivenUp = typeof exit?.code === "number" && exit.code > 0 && exit.code < 128;
  return hasGivenUp
    ? meantNeighbor({ client, port, address, isToItself: true, isVacant: false, neighbors })
    : [];
}

/** Points to the neighbor that the client probably meant. */
function meantNeighbor(end: Omit<DeadEnd, "subject" | "to">): readonly Finding[] {
  const { client, port, address, isToItself, isVacant, neighbors } = end;
  const listens = (one: Neighbor) => port !== undefined && one.ports.includes(port);
  const dialed = neighbors.find((one) =>
    isToItself ? one.container === client : address !== undefined && one.addresses.includes(address),
  );
  const others = neighbors.filter(({ container, host }) => container !== client && host !== dialed?.host);
  const hosts = [...new Set(others.filter(listens).map(({ host }) => host))].slice(0, maxListed);
  const isMeant = isToItself || dialed === undefined;
  const found =
    hosts.length === 0 ? [] : [finding("trace/listening-neighbor", client, { hosts, port, isMeant })];

  if (isToItself && dialed && listens(dialed))
    return address === "::1" ? [finding("trace/ipv6-localhost", client, { port })] : [];
  if (isToItself) return [finding("trace/localhost", client, { ownPort: dialed?.ports[0] }), ...found];
  // A container that has the port on another address, or has no port at all, is the right one.
  if (dialed !== undefined) return !listens(dialed) && dialed.ports.length > 0 ? found : [];
  if (!isVacant) return [];
  return found.length === 0 && address === undefined ? knownServers(others) : found;
}

/** Lists the names that do resolve, in case the client's is misspelled. */
function knownServers(neighbors: readonly Neighbor[]): readonly Finding[] {
  const all = new Set(
    neighbors.flatMap(({ host, ports: [first] }) => (first === undefined ? [] : `${host}:${first}`)),
  );
  return all.size === 0
    ? []
    : [finding("trace/known-servers", "", { servers: [...all].slice(0, maxListed) })];
}
