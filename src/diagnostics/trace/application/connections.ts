// Checks the connections that an application makes, and those that other containers fail to make to it.

import { defineFindings, type Problem, type TraceRequest } from "../../../api/index.ts";
import { groupBy } from "../../../core/index.ts";
import { currentMs } from "../../../policy/index.ts";
import { causeOf, type Diagnosis, followedBy } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { findSources, type TraceSource } from "../probing/find.ts";
import { type App, isAboutReplica } from "./app.ts";
import {
  anyTimeMs,
  mentionsOf,
  type Observed,
  observe,
  type Peer,
  probeAttempts,
  targetRequest,
  traceTarget,
} from "./attempts.ts";
import { checkHangUp } from "./hang-up.ts";
import type { PortCheck } from "./replicas.ts";

/** How long to wait for another attempt if the first one was missed or may be yet to come, and how often to look. */
const wait = { defaultMs: 5000, intervalMs: 500, youngMs: 10_000 } as const;
/** A working server's failed attempts are start-up noise if they ended this early, and at least this long ago. */
const startupMs = 15_000;
/** One connection that waits may be a blocking read from a queue. Several that wait this long are stuck. */
const stuck = { connections: 3, afterMs: 15_000 } as const;
/** How many of the application's servers, and of its clients, are examined. */
const maxOthers = 8;

const finding = defineFindings({
  "trace/app-failing/unattributed": (a: { app: string; count: number }) => [
    "problem",
    `${a.app} recently failed to open ${a.count === 1 ? "a connection" : `${a.count} connections`}, before weft was recording where they went.`,
    `weft is recording them now. Repeat the action that fails, and then run \`weft trace ${a.app}\`.`,
  ],
  "trace/not-retried": (a: { app: string }) => [
    "warning",
    `${a.app} has not tried again lately, so ignore this if you have reconfigured it since.`,
  ],
  "trace/not-accepting/stuck": (a: { client: string; server: string; count: number }) => [
    "problem",
    `${a.client} has ${a.count} connections to ${a.server} that have waited over ${stuck.afterMs / 1000} s for a response.`,
    "The network works, so look for what blocks that server, such as a lock or a slow query.",
  ],
});

/**
 * Starts watching the sources' connections, and waits for a failure if one is likely or the request says so. Returns
 * how many sources can be watched.
 */
export async function watchAttempts(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  request: TraceRequest,
): Promise<number> {
  let seen = await observe(deps, sources);
  const mayFailSoon = seen.unattributed !== undefined || seen.ageMs < wait.youngMs;
  const waitMs =
    request.WaitSeconds === undefined ? Number(mayFailSoon) * wait.defaultMs : request.WaitSeconds * 1000;
  const until = deps.clock.monotonic() + waitMs;
  while (seen.failed.length === 0 && deps.clock.monotonic() < until) {
    await deps.clock.sleep(wait.intervalMs);
    seen = await observe(deps, sources);
  }
  return seen.count;
}

/** Checks the servers that accepted a connection, and probes the attempts that failed. */
export async function checkOutbound(
  deps: TraceDeps,
  { name: app, sources }: App,
  { logsErrors, ports }: { readonly logsErrors: boolean; readonly ports: readonly PortCheck[] },
  request: TraceRequest,
): Promise<readonly Diagnosis[]> {
  const portsWork = !ports.some(causeOf);
  // The server behind an unexplained error shows only when the application connects to it again.
  if (logsErrors && portsWork && (await observe(deps, sources)).failed.length === 0)
    await deps.clock.sleep(wait.defaultMs);
  const { failed, peers, unattributed } = await observe(deps, sources, anyTimeMs);
  const isServing = !logsErrors && portsWork && ports.some(({ response }) => response);
  const isNoise = ({ attempt: { sinceLastMs }, ageMs }: Observed) =>
    isServing && sinceLastMs > startupMs && ageMs - sinceLastMs < startupMs;
  const suspects = failed.filter((one) => !isNoise(one));
  const servers = [...groupBy(peers, ({ address, port }) => `${address} ${port}`).values()];
  const [attempts, ...ofServers] = await Promise.all([
    probeAttempts(deps, suspects, request),
    ...servers.slice(0, maxOthers).map((same) => checkServer(deps, same, request)),
  ]);
  const isQuiet = causeOf(attempts) && failed.every(({ attempt }) => attempt.sinceLastMs >= currentMs);
  const notes = [
    ...(isQuiet ? [finding("trace/not-retried", app, { app })] : []),
    ...(unattributed && !causeOf(attempts)
      ? [finding("trace/app-failing/unattributed", app, { app, count: unattributed.count })]
      : []),
    ...mentionsOf(failed.filter(isNoise)),
  ];
  return [...ofServers.filter(causeOf), followedBy(attempts, notes)];
}

/** Checks the one server that all of `connections` lead to. It takes a full trace only if a response is overdue. */
async function checkServer(
  deps: TraceDeps,
  connections: readonly [Peer, ...Peer[]],
  request: TraceRequest,
): Promise<Diagnosis> {
  const peer = connections.find(({ awaitedMs }) => awaitedMs);
  if (peer === undefined) return { findings: await checkHangUp(deps, connections[0].source, connections[0]) };
  const traced = await traceTarget(deps, peer.source, targetRequest(request, peer.address, peer.port));
  const count = connections.filter(
    ({ source, awaitedMs = 0 }) => source === peer.source && awaitedMs > stuck.afterMs,
  ).length;
  if (causeOf(traced) || count < stuck.connections) return traced;
  const [client, server] = [peer.source.container ?? "", traced.servers?.[0]?.container ?? peer.address];
  return { findings: [finding("trace/not-accepting/stuck", server, { client, server, count })] };
}

/** Probes the attempts that other containers keep failing to make to the application. */
export async function checkInbound(
  deps: TraceDeps,
  app: App,
  problems: readonly Problem[],
  request: TraceRequest,
): Promise<readonly Diagnosis[]> {
  const clients = problems
    .filter((one) => one.Reason === "container/connections-failing" && !isAboutReplica(app, one))
    .filter(({ Services }) => app.service === undefined || Services.includes(app.service))
    .slice(0, maxOthers);
  const sources = await Promise.all(clients.map(({ Args }) => findSources(deps, String(Args.source))));
  const { failed } = await observe(deps, sources.flat());
  // A bridge network's addresses mean something else on another node.
  const isNear = ({ node }: TraceSource) =>
    app.service !== undefined || app.sources.some((one) => one.node === node);
  const isForApp = ({ attempt, source }: Observed) =>
    app.names.includes(attempt.name ?? "") ||
    ("address" in attempt && app.addresses.includes(attempt.address) && isNear(source));
  return [await probeAttempts(deps, failed.filter(isForApp), request)];
}
