// Sends a request through Traefik to an application that has just responded to it directly.

import { defineFindings, type Finding } from "../../../api/index.ts";
import { requestTimeoutMs, statusText } from "../checks/http.ts";
import { causeOf, type Diagnosis } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import { explainOwnProblem } from "./dead-end.ts";
import { errorFinding, type LocatedState, type Subject } from "./dead-end-findings.ts";
import { backendFinding, slowMs } from "./follow-request.ts";
import { connect, localhost } from "./hang-up.ts";
import { isHttpPort, isTlsPort, type Route } from "./http-target.ts";
import type { Response } from "./replicas.ts";

type Routed = { proxy: string; url: string };

const finding = defineFindings({
  "trace/routed": (a: Routed & { status: number }) => [
    "ok",
    `${a.proxy} responds to ${a.url} with ${statusText(a.status)}.`,
  ],
  "trace/http/unrouted": (a: Routed & { router: string }) => [
    "problem",
    `${a.proxy} has no route for ${a.url}, and responds with its own 404.`,
    `Check the rule, entry points, TLS setting and middlewares of the router ${a.router}, and \`weft service logs ${a.proxy}\`.`,
  ],
  "trace/http/redirect-loop": (a: Routed) => [
    "problem",
    `Through ${a.proxy}, ${a.url} redirects to itself.`,
    "If the application redirects to HTTPS, make it trust the X-Forwarded-Proto header. Otherwise, check the router's middlewares.",
  ],
  "trace/http/proxy-fails": (a: Routed & { result: string }) => [
    "problem",
    `Through ${a.proxy}, ${a.url} fails with ${a.result}, although its backend responds.`,
    `Check the router's middlewares, and \`weft service logs ${a.proxy}\`.`,
  ],
  "trace/backend-certificate": (a: Routed) => [
    "note",
    `${a.proxy} connects to it over TLS, and by default rejects a certificate that is self-signed or not valid for the task's IP address.`,
    "Give the service a serversTransport with the backend's CA or insecureSkipVerify, or serve plain HTTP.",
  ],
});

/** Requests a route. One proxy that serves it is enough, since constraints may divide the routes. That one is `proxy`. */
export async function checkRoute(
  deps: TraceDeps,
  proxies: readonly Subject[],
  route: Route,
  direct: Response,
): Promise<Diagnosis & { readonly proxy?: LocatedState }> {
  const isSlow = (direct.http.timings.FirstByte ?? 0) > slowMs;
  const failures: Diagnosis[] = [];
  for (const subject of isSlow ? [] : proxies) {
    const { state, service: { name = "" } = {} } = subject;
    const response =
      state?.status === "running" ? await requestThrough(deps, state, route, direct) : undefined;
    if (state === undefined || response === undefined) {
      failures.push(await explainOwnProblem(deps, subject));
      continue;
    }
    const findings = routeFindings({ proxy: name, url: response.url }, route, response.http, direct);
    if (causeOf({ findings }) === undefined) return { findings, proxy: state };
    // Traefik reports a broken router only when its configuration changes, so the line may be old.
    const error = state.errors.find(({ text }) => text.toLowerCase().includes(`=${route.router}@`));
    failures.push({ findings: [...findings, ...(error ? [errorFinding(state.container, error)] : [])] });
  }
  const reason = isSlow ? "it was slow" : "weft found no Traefik with a published HTTP port on its networks";
  return (
    failures.find(causeOf) ?? {
      findings: [],
      unverified: [`The request was not sent through Traefik, because ${reason}.`],
    }
  );
}

/** Tries the proxy's HTTPS port, and then its HTTP port, which often only redirects to the first. */
async function requestThrough(deps: TraceDeps, proxy: LocatedState, route: Route, direct: Response) {
  const { host = "localhost", path: Path } = route;
  const entries = proxy.published
    .filter(({ port, hostPort }) => isHttpPort(port) || isHttpPort(hostPort))
    .sort((a, b) => a.hostPort - b.hostPort)
    .map(({ port, hostPort }) => ({ port, TLS: isTlsPort(port) || isTlsPort(hostPort) }));
  let response: { readonly http: HttpOutcome; readonly url: string } | undefined;
  for (const TLS of [true, false]) {
    const { port } = entries.find((one) => one.TLS === TLS) ?? {};
    if (port === undefined) continue;
    const method = {
      kind: "established",
      timeoutMs: requestTimeoutMs,
      request: { host, Path, TLS, Insecure: true },
    } as const;
    const { http } = await connect(deps, proxy, { address: localhost, port }, method);
    // A port that is closed, or has no certificate for this name, is not where its clients go.
    if (http === undefined || http.failure?.phase === "TLS") continue;
    if (response !== undefined && http.location?.startsWith(`https://${host}`)) break;
    response = { http, url: `${TLS ? "https" : "http"}://${host}${Path}` };
    if (!isUnrouted(http, direct)) break;
  }
  return response;
}

/** Traefik's own response is Go's "404 page not found\n", which an application may send too. */
function isUnrouted(http: HttpOutcome, direct: Response): boolean {
  const isGoDefault = ({ status, bodyBytes }: HttpOutcome) => status === 404 && bodyBytes === 19;
  return isGoDefault(http) && !isGoDefault(direct.http);
}

function routeFindings(
  facts: Routed,
  { router }: Route,
  http: HttpOutcome,
  direct: Response,
): readonly Finding[] {
  const [{ proxy, url }, { status = 0, failure, location }] = [facts, http];
  if (isUnrouted(http, direct)) return [finding("trace/http/unrouted", proxy, { ...facts, router })];
  if (location === url) return [finding("trace/http/redirect-loop", proxy, facts)];
  if (status < 500 && failure === undefined) return [finding("trace/routed", proxy, { ...facts, status })];
  const result = failure ? (failure.error ?? "a timeout") : statusText(status);
  return [
    finding("trace/http/proxy-fails", proxy, { ...facts, result }),
    ...(direct.TLS && status === 500 ? [finding("trace/backend-certificate", proxy, facts)] : []),
    ...(direct.hasTls && !direct.TLS ? [backendFinding(proxy, direct.http, true)] : []),
  ];
}
