// Checks what one replica serves. It connects from the replica's own namespace to its own address, so neither the
// network nor a policy is in the way, and the server sees a client that isn't localhost.

import { defineFindings, type ServiceSpec, type TraceRequest } from "../../../api/index.ts";
import { groupBy } from "../../../core/index.ts";
import { firstTcpPorts } from "../../../services/index.ts";
import { explainRequest, requestTimeoutMs, statusText } from "../checks/http.ts";
import { causeOf, type Diagnosis, failureFinding } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import { taskOf } from "../probing/find.ts";
import type { Destination } from "../protocol/application-rpcs.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import { targetRequest, traceTarget } from "./attempts.ts";
import type { Replica } from "./dead-end.ts";
import { followRequest } from "./follow-request.ts";
import { connect, hangUpFinding } from "./hang-up.ts";
import { type HttpTarget, httpLabel, httpTargetOf, isHttpPort, routesOf } from "./http-target.ts";

/** A GET that worked. `hasTls` is whether it took TLS, expected or not. */
export type Response = HttpTarget & { readonly http: HttpOutcome; readonly hasTls: boolean };

/** The diagnosis of one port. It has no findings if the port works. */
export interface PortCheck extends Diagnosis {
  readonly port: number;
  readonly response?: Response;
}

/** How many of a replica's other ports get a connection. */
const maxPorts = 8;

const finding = defineFindings({
  "trace/request": (a: { container: string; port: number; path: string }) => [
    "note",
    `weft sent GET ${a.path} to port ${a.port} of ${a.container}.`,
  ],
  "trace/port-works": (a: { port: number; result: string; count: number; total: number }) => [
    a.count < a.total ? "warning" : "ok", // so that it is shown beside the other replicas' failure
    `Port ${a.port} ${a.result}${a.total > 1 ? ` on ${a.count} of ${a.total} replicas` : ""}.`,
  ],
  "trace/http/host-rejected": (a: { container: string; host: string; status: number }) => [
    "problem",
    `${a.container} responds to requests for ${a.host} with ${statusText(a.status)}.`,
    `Check that the application accepts the host name ${a.host}, and plain HTTP from its proxy.`,
  ],
  "trace/no-listener/routed": (a: { container: string }) => [
    "problem",
    `${a.container} has a Traefik route, but listens on no port.`,
    `It may still be starting, or be stuck. See \`weft service logs ${a.container}\`.`,
  ],
  "trace/no-listener/loopback": (a: { container: string; port: number; isMeant: boolean }) => [
    a.isMeant ? "problem" : "warning",
    `${a.container} listens on port ${a.port} of localhost only, where no other container can reach it.`,
    "Configure the server to listen on all addresses (0.0.0.0).",
  ],
});

/** Sends the GET if the replica serves HTTP, and only connects to its other ports. */
export async function checkReplica(
  deps: TraceDeps,
  replica: Replica,
  spec: ServiceSpec | undefined,
  request: TraceRequest,
): Promise<readonly PortCheck[]> {
  const { ports } = replica.state;
  const open = ports.flatMap(({ port, address }) => (address === undefined ? [] : { port, address }));
  const target = httpTargetOf(replica.state, spec);
  const unserved = unservedPort(deps, replica, spec, target);
  if (unserved !== undefined) return [unserved];
  const [address] = replica.state.addresses;
  const web =
    target && (open.find(({ port }) => port === target.port) ?? (address && { address, port: target.port }));
  const others = open.filter(({ port }) => port !== target?.port).slice(0, maxPorts);
  return Promise.all([
    ...(web ? [checkRequest(deps, replica, web, target, request)] : []),
    ...others.map((one) => checkConnection(deps, replica, one, request)),
  ]);
}

/** Reports a replica that doesn't listen where its clients connect, which no request could show. */
function unservedPort(
  deps: TraceDeps,
  { state: { container, ports, httpLabel: label } }: Replica,
  spec: ServiceSpec | undefined,
  target: HttpTarget | undefined,
): PortCheck | undefined {
  if (ports.length === 0 && target === undefined && label !== "none" && routesOf(spec).length > 0)
    return { port: 0, findings: [finding("trace/no-listener/routed", container, { container })] };
  // A worker may keep a debugging port to itself, but a port that is exposed, or its only one for HTTP, is meant for others.
  const hidden = ports.filter(({ address }) => address === undefined).map(({ port }) => port);
  const ofImage = taskOf(deps, container)?.status.listeners?.image ?? [];
  const exposed = [
    ...(hidden.length === ports.length ? ofImage : []),
    ...firstTcpPorts(spec?.Container.ExposedPorts),
  ];
  const meant = hidden.find(
    (port) => exposed.includes(port) || (isHttpPort(port) && target === undefined && label !== "none"),
  );
  const port = meant ?? (hidden.length === ports.length ? hidden[0] : undefined);
  if (port === undefined) return undefined;
  const facts = { container, port, isMeant: meant !== undefined };
  return { port, findings: [finding("trace/no-listener/loopback", container, facts)] };
}

/** Sums up the ports that passed, over all `total` replicas. */
export function workingPorts(ports: readonly PortCheck[], total: number): Diagnosis {
  const resultOf = ({ response }: PortCheck) =>
    response
      ? `responds to GET ${response.Path} with ${statusText(response.http.status ?? 0)}`
      : "accepts connections";
  const groups = groupBy(
    ports.filter(({ findings }) => findings.length === 0),
    (one) => `${one.port} ${resultOf(one)}`,
  );
  return {
    findings: Array.from(groups.values(), ([one, ...same]) =>
      finding("trace/port-works", "", {
        port: one.port,
        result: resultOf(one),
        count: 1 + same.length,
        total,
      }),
    ),
    unverified: ports.flatMap(({ unverified = [] }) => unverified),
  };
}

async function checkConnection(
  deps: TraceDeps,
  { source, state }: Replica,
  { address, port }: Destination,
  request: TraceRequest,
): Promise<PortCheck> {
  const traced = await traceTarget(deps, source, targetRequest(request, address, port));
  if (causeOf(traced)) return { ...traced, port };
  const { outcome } = traced.evidence ?? {};
  const hasHungUp = outcome?.result === "closed" || outcome?.parting !== undefined;
  return { port, findings: hasHungUp ? [hangUpFinding(`Port ${port} of ${state.container}`, outcome)] : [] };
}

async function checkRequest(
  deps: TraceDeps,
  replica: Replica,
  destination: Destination,
  target: HttpTarget,
  request: TraceRequest,
): Promise<PortCheck> {
  const { source, state } = replica;
  const [{ container }, { port, host, Path }] = [state, target];
  const send = (TLS: boolean) =>
    connect(deps, source, destination, {
      kind: "established",
      timeoutMs: requestTimeoutMs,
      request: { host: host ?? "localhost", Path, TLS, Insecure: true },
    });
  const requestedAt = deps.clock.monotonic();
  const first = await send(target.TLS);
  if (first.http === undefined) return checkConnection(deps, replica, destination, request);
  // A TLS server turns a plain request away before the application sees it.
  const mayWantTls =
    !target.TLS && first.http.status === undefined && first.http.failure?.error !== undefined;
  const overTls = mayWantTls ? (await send(true)).http : undefined;
  const http = overTls?.status === undefined ? first.http : overTls;
  const { status = 0, failure } = http;
  if (failure?.isGarbled && !target.isDeclared) {
    const text = `Port ${port} doesn't speak HTTP. To spare it the request, add the label ${httpLabel}=none.`;
    return { ...(await checkConnection(deps, replica, destination, request)), unverified: [text] };
  }
  if (host !== undefined && [400, 421].includes(status))
    return { port, findings: [finding("trace/http/host-rejected", container, { container, host, status })] };
  if (status < 500 && failure === undefined)
    return { port, findings: [], response: { ...target, http, hasTls: target.TLS || http === overTls } };

  const findings = [
    finding("trace/request", container, { container, port, path: Path }),
    failureFinding(explainRequest(container, { ...first, http }, [])),
  ];
  const isSlow = status === 504 || (failure !== undefined && failure.error === undefined);
  const asked = { findings, servers: [source], http, requestedAt, serverError: { isSlow } };
  return { ...(await followRequest(deps, asked, request)), port };
}
