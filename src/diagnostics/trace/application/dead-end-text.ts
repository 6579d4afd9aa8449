// Turns what weft knows about a dead end into sentences. These are pure functions.

import type { Trace } from "../../../api/index.ts";
import { capitalized, type Id, type IpAddress, isLoopback } from "../../../core/index.ts";
import { agoText, attemptText, currentMs } from "../../../policy/index.ts";
import type { ContainerState, Neighbor } from "../protocol/application-rpcs.ts";
import { hostGatewayAdvice } from "../verdict/names.ts";
import type { TraceFailure } from "../verdict/trace-context.ts";

/** A container, or a service and the task that best explains its state. */
export interface Subject {
  readonly service?: { readonly name: string; readonly problem: string | undefined };
  readonly state: (ContainerState & { readonly node: Id; readonly hostname: string }) | undefined;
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
const serverCauses: readonly Trace["Cause"][] = ["no-task", "not-accepting", "http", "tls"];
const maxListed = 5;
const ipv6Localhost = "That is localhost over IPv6, which a server that listens on 0.0.0.0 does not accept.";

/** Completes a failed trace's verdict, and replaces its advice if there is a better one. */
export function withDeadEnd(trace: Trace, end: DeadEnd): Trace {
  const { client, to, address, subject, neighbors } = end;
  const problem = subject && problemText(subject);
  const isSilent =
    trace.Cause === "no-listener" &&
    neighbors.some(({ container, ports }) => container === subject?.state?.container && ports.length === 0);
  const isDown = problem !== undefined || isSilent || trace.Cause === "not-accepting";
  const details = subject && (isDown || serverCauses.includes(trace.Cause)) ? detailsOf(subject, isDown) : [];
  if (subject && problem) {
    // A stopped container's name is forwarded, so it can also fail on an upstream server.
    const isMissing =
      address === undefined &&
      (trace.Cause === "unknown-name" || (trace.Cause === "dns-error" && subject.state?.status === "exited"));
    const lead = isMissing ? `${client} cannot resolve ${to}.` : trace.Verdict;
    // A rule or a missing network has to be fixed as well, so its advice stays.
    const isOnlyProblem = isMissing || trace.Cause === "no-listener" || serverCauses.includes(trace.Cause);
    return {
      ...trace,
      Cause: isMissing && subject.state?.status !== "running" ? "no-task" : trace.Cause,
      Verdict: [lead, problem, ...details].join(" "),
      Advice: isOnlyProblem ? logAdvice(subject) : trace.Advice,
    };
  }
  const hint = previousOwnerHint(end) ?? neighborHint(end);
  const sentences = [trace.Verdict, ...details, ...(hint ? [hint.text] : [])];
  return { ...trace, Verdict: sentences.join(" "), Advice: hint?.advice ?? trace.Advice };
}

/** Recognizes a hard-coded address whose container has moved on. */
function previousOwnerHint({ to, address, port, neighbors }: DeadEnd): Hint | undefined {
  const [previous] = neighbors
    .flatMap(({ container, stoppedMs }) => (stoppedMs === undefined ? [] : { container, stoppedMs }))
    .sort((a, b) => a.stoppedMs - b.stoppedMs);
  if (previous === undefined || address !== to) return undefined;
  const { container, stoppedMs } = previous;
  const now = neighbors.find((one) => one.container === container && one.stoppedMs === undefined);
  if (now?.addresses.some((one) => one === address)) return undefined;
  const text = `${container} had the address ${address} until ${agoText(stoppedMs)}.`;
  const name = now?.host ?? container.replace(/\..*\.[0-9a-f]{12}$/, ""); // a task is reached through its service
  return { text, advice: `Addresses change, so use the name: ${name}:${port}.` };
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
  if (health?.status === "starting") return `${name} has not passed its health check yet.`;
  return engine !== "weft" && networks.length === 0
    ? `${name} is running, but not on a weft network.`
    : undefined;
}

/** Quotes the error that a container has logged in the last `withinMs`, if any. */
export function loggedErrorText({ state }: Subject, withinMs = currentMs): string | undefined {
  if (state?.lastError === undefined || state.lastError.sinceMs >= withinMs) return undefined;
  return `${state.container} logged an error ${agoText(state.lastError.sinceMs)}: "${state.lastError.text}".`;
}

/** Returns what a container was failing to reach, and what it logged. Any last line may explain why it `isDown`. */
function detailsOf({ state }: Subject, isDown: boolean): readonly string[] {
  if (state === undefined) return [];
  const { container, failed, lastLogLine } = state;
  const attempt = failed.find(({ sinceLastMs }) => state.status !== "running" || sinceLastMs < currentMs);
  const lastLine = isDown && lastLogLine ? `Last log line of ${container}: "${lastLogLine}".` : undefined;
  const error = loggedErrorText({ state });
  const isLastLine = state.lastError?.text === lastLogLine;
  return [
    ...(attempt ? [`${container} failed to ${attemptText(attempt)}.`] : []),
    ...(attempt && "address" in attempt && attempt.address === "::1" ? [ipv6Localhost] : []),
    ...(error && !(lastLine && isLastLine) ? [error] : []),
    ...(lastLine ? [lastLine] : []),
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
): TraceFailure {
  const { state } = subject;
  const hint = state && lastAttemptHint(state, neighbors, server);
  return {
    cause: state?.failed.length ? "app-failing" : "no-task",
    verdict: [problemText(subject) ?? [], detailsOf(subject, true), hint?.text || []].flat().join(" "),
    advice: hint?.advice ?? logAdvice({ ...subject, state: state && { ...state, failed: [] } }),
  };
}

function lastAttemptHint(
  { container: client, failed: [attempt], exit, networks }: ContainerState,
  neighbors: readonly Neighbor[],
  server: Subject | undefined,
): Hint | undefined {
  if (attempt === undefined) return undefined;
  if (attempt.outcome === "unresolved") {
    const advice = hostGatewayAdvice(attempt.name);
    if (advice !== undefined) return { text: "That name is not defined by default on Linux.", advice };
    if (server === undefined) return attempt.name.includes(".") ? undefined : knownServers(neighbors);
    const problem = problemText(server);
    if (problem !== undefined) return { text: problem, advice: logAdvice(server) };
    const theirs = server.state?.networks ?? [];
    if (theirs.some((network) => networks.includes(network))) return undefined;
    const text = `${client} was on network ${networks.join(", ")}, and ${attempt.name} is on ${theirs.join(", ")}.`;
    return { text, advice: "Put both on the same network." };
  }
  const { address, port } = attempt;
  if (!isLoopback(address)) {
    const dialed = neighbors.find(({ addresses }) => addresses.includes(address));
    if (dialed === undefined) return undefined;
    const { host, ports } = dialed;
    if (ports.includes(port))
      return attempt.outcome === "refused"
        ? { text: `${host} is listening on ${port} now, so it may have been starting.` }
        : undefined;
    return {
      text: `${host} listens on ${ports.slice(0, maxListed).join(", ") || "no port"}, not on ${port}.`,
    };
  }
  // If the container didn't give up by itself, it was probably its health check that dialed localhost.
  const hasGivenUp = typeof exit?.code === "number" && exit.code > 0 && exit.code < 128;
  if (hasGivenUp)
    return neighborHint({ client, port, address, isToItself: true, isVacant: false, neighbors });
  return address === "::1" ? { text: "", advice: useIpv4(port) } : undefined;
}

/** A sentence for the verdict, and advice that is better than the usual. */
export interface Hint {
  readonly text: string;
  readonly advice?: string;
}

/** Points to the neighbor that the client probably meant. */
function neighborHint({
  client,
  port,
  address,
  isToItself,
  isVacant,
  neighbors,
}: Omit<DeadEnd, "subject" | "to">): Hint | undefined {
  const listens = (one: Neighbor) => port !== undefined && one.ports.includes(port);
  const dialed = neighbors.find((one) =>
    isToItself ? one.container === client : address !== undefined && one.addresses.includes(address),
  );
  const others = neighbors.filter(({ container, host }) => container !== client && host !== dialed?.host);
  const servers = [...new Set(others.filter(listens).map(({ host }) => host))].slice(0, maxListed);
  const found =
    servers.length === 0
      ? undefined
      : {
          text: `On the same network, ${servers.join(", ")} ${servers.length === 1 ? "listens" : "listen"} on ${port}.`,
          advice: `Connect to ${servers.map((host) => `${host}:${port}`).join(" or ")} instead.`,
        };

  if (isToItself) return localhostHint(dialed, port, address, found);
  if (dialed === undefined && !isVacant) return undefined;
  if (dialed === undefined) return found ?? (address === undefined ? knownServers(others) : undefined);
  // A container that has the port on another address, or has no port at all, is the right one.
  return found && !listens(dialed) && dialed.ports.length > 0 ? { text: found.text } : undefined;
}

function localhostHint(
  self: Neighbor | undefined,
  port: number | undefined,
  address: IpAddress | undefined,
  server: Hint | undefined,
): Hint | undefined {
  if (self?.ports.some((one) => one === port))
    return address === "::1" ? { text: ipv6Localhost, advice: useIpv4(port) } : undefined;
  const advice =
    server?.advice ??
    "Use the name of the server's container or service. For a server on the host, use host.docker.internal with `--add-host host.docker.internal:host-gateway`.";
  const [own] = self?.ports ?? [];
  return {
    text: ["In a container, localhost is the container itself.", server?.text ?? []].flat().join(" "),
    advice: own === undefined ? advice : `${advice} If this is a health check, use port ${own}.`,
  };
}

function useIpv4(port: number | undefined): string {
  return `Connect to 127.0.0.1:${port} instead of localhost, or make the server listen on IPv6 (::).`;
}

/** Lists the names that do resolve, in case the client's is misspelled. */
function knownServers(neighbors: readonly Neighbor[]): Hint | undefined {
  const all = new Set(
    neighbors.flatMap(({ host, ports: [first] }) => (first === undefined ? [] : `${host}:${first}`)),
  );
  return all.size === 0
    ? undefined
    : { text: `Servers on its networks include ${[...all].slice(0, maxListed).join(", ")}.` };
}
