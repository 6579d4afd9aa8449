// A 5xx status or a timeout is usually about the next hop. So weft looks at the connections that the server
// made for the request, and then does the same for the server behind it.

import { defineFindings, type Finding, type TraceRequest } from "../../../api/index.ts";
import { formatSocketAddress } from "../../../network/ports/index.ts";
import { currentMs } from "../../../policy/index.ts";
import type { ServerError } from "../checks/check.ts";
import { statusText } from "../checks/http.ts";
import { causeOf, type Diagnosis, followedBy } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { TraceSource } from "../probing/find.ts";
import type { LoggedError } from "../protocol/application-rpcs.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import type { TargetRequest } from "../protocol/rpcs.ts";
import type { TraceResult } from "../trace.ts";
import { observe, type Peer, probeAttempts, targetRequest, traceTarget } from "./attempts.ts";
import { describe } from "./dead-end.ts";
import { errorFinding, logAdvice, problemText } from "./dead-end-findings.ts";
import { isHttpPort } from "./http-target.ts";
import { latestError, sharesMessage } from "./log-errors.ts";

/** Through how many servers a request is followed, as in Traefik, nginx and the application. */
const maxServers = 3;
/** A response that takes longer may run into a proxy's timeout. */
export const slowMs = 1000;

const tooSlow = (client: string) => `Make that server faster, or raise the read timeout in ${client}.`;

const finding = defineFindings({
  "trace/next-server": (a: { client: string; server: string; address: string }) => [
    "note",
    `For this request, ${a.client} connected to ${a.server} at ${a.address}.`,
  ],
  "trace/server-unwell": (a: { message: string; advice: string }) => ["note", a.message, a.advice],
  "trace/no-response": (a: { client: string }) => [
    "note",
    "That server does not respond to the request in time.",
    tooSlow(a.client),
  ],
  "trace/backend-speaks-tls": (a: { client: string }) => [
    "note",
    "That backend speaks HTTPS, not plain HTTP.",
    `Configure ${a.client} to connect with https, and to accept the backend's certificate.`,
  ],
  // weft can't see which protocol the proxy uses, so the advice remains to read the logs.
  "trace/backend-not-http": (a: { client: string }) => [
    "note",
    `That backend does not speak HTTP. This is normal for FastCGI, and only a problem if ${a.client} connects with HTTP (proxy_pass in nginx).`,
  ],
  "trace/backend-fails": (a: { status: number }) => [
    "note",
    `That backend itself responds with ${statusText(a.status)}.`,
  ],
  "trace/backend-slow": (a: { client: string; status: number; ms: number }) => [
    "note",
    `Asked directly over plain HTTP, it responds with ${statusText(a.status)}, but only after ${(a.ms / 1000).toFixed(1)} s.`,
    tooSlow(a.client),
  ],
  "trace/backend-works": (a: { client: string; status: number }) => [
    "note",
    `Asked directly over plain HTTP, it responds with ${statusText(a.status)}.`,
    `Check that ${a.client} connects with http rather than https, and its limits on the size of responses.`,
  ],
});

/** Traces one destination, and follows a server error or a timeout. */
export async function traceAndFollow(
  deps: TraceDeps,
  source: TraceSource,
  request: TargetRequest,
): Promise<TraceResult> {
  const asked = await traceTarget(deps, source, request);
  return asked.serverError ? { ...asked, ...(await followRequest(deps, asked, request)) } : asked;
}

/** Follows the connections that a request with a server error or a timeout has caused. */
export async function followRequest(
  deps: TraceDeps,
  asked: TraceResult,
  request: TraceRequest,
): Promise<Diagnosis> {
  const { isSlow = false, resend } = asked.serverError ?? {};
  const story: Finding[] = [];
  const endWith = ({ findings, hops = [], evidence }: Diagnosis): Diagnosis => ({
    findings: [...asked.findings, ...story, ...findings],
    hops: [...(asked.hops ?? []), ...hops],
    evidence,
  });
  const elapsedMs = () => deps.clock.monotonic() - (asked.requestedAt ?? 0);
  let { servers = [], http } = asked;
  let [isShared, quoted]: [boolean, LoggedError | undefined] = [false, undefined];

  for (let depth = 0; depth < maxServers && servers.length > 0; depth++) {
    const { suspects, peer } = await observeRequest(deps, servers, { isSlow, resend }, elapsedMs);
    const attempts = await probeAttempts(deps, suspects, request);
    if (causeOf(attempts)) return endWith(attempts);

    const [server] = peer ? [peer.source] : servers;
    const subject = server?.container ? await describe(deps, server.container, [server.node]) : undefined;
    const [message, advice] = subject ? [problemText(subject), logAdvice(subject)] : [];
    if (message && advice) story.push(finding("trace/server-unwell", server?.container, { message, advice }));
    const errors = subject?.state?.errors ?? [];
    const own: readonly LoggedError[] = errors.filter(
      (one) => !isShared || isAboutRequest(one, quoted, isSlow),
    );
    const error = latestError(own, elapsedMs());
    if (error !== undefined) story.push(errorFinding(server?.container ?? "", error, isShared ? "" : advice));
    quoted = error ?? quoted;
    if (peer === undefined) break;

    const onward = await traceTarget(deps, peer.source, targetRequest(request, peer.address, peer.port));
    servers = onward.servers ?? [];
    isShared = http?.status !== 502 && !isHttpPort(peer.port);
    const [client, address] = [peer.source.container ?? "", formatSocketAddress(peer.address, peer.port)];
    story.push(
      finding("trace/next-server", client, { client, server: servers[0]?.container ?? "a server", address }),
    );
    // A server that is still working on the slow request may have no worker left to accept the probe.
    const isBusy = isSlow && causeOf(onward) === "not-accepting";
    if (causeOf(onward) && !isBusy) return endWith(onward);
    if (isSlow && depth === 0) story.push(finding("trace/no-response", address, { client }));
    // Only a proxy's backend gets an HTTP request. An application's peer may be a database.
    if (isSlow || http?.status !== 502) continue;
    const direct = await requestBackend(deps, peer, request);
    story.push(direct.finding);
    http = direct.http;
    if (direct.isFinal) break;
  }
  return followedBy(asked, story);
}

/**
 * A database also logs errors about its other clients. One belongs to the request if the client logged it too, or
 * else if it is so rare that it is unlikely to have coincided with a short request.
 */
function isAboutRequest(
  { text, agesMs }: LoggedError,
  ofClient: LoggedError | undefined,
  isSlow: boolean,
): boolean {
  if (ofClient !== undefined) return sharesMessage(text, ofClient.text);
  return !isSlow && agesMs.filter((ageMs) => ageMs < currentMs).length === 1;
}

/**
 * Returns the servers' attempts that may explain the request, and the one backend that they used for it. Repeats
 * the request if possible, because a shorter window includes less of the servers' other work.
 */
async function observeRequest(
  deps: TraceDeps,
  servers: readonly TraceSource[],
  { isSlow, resend }: ServerError,
  elapsedMs: () => number,
) {
  if (resend !== undefined) await observe(deps, servers); // starts the watch
  const beforeMs = resend === undefined ? 0 : elapsedMs();
  await resend?.();
  const windowMs = elapsedMs() - beforeMs;
  const { failed, peers: used } = await observe(deps, servers, windowMs);
  const awaited = used.filter(({ awaitedMs }) => awaitedMs);
  const peers = isSlow && awaited.length > 0 ? awaited : used;

  // A server that used several backends in that time was also serving other requests.
  const [first] = peers;
  const isSameBackend = ({ source, address, port }: Peer) =>
    port === first?.port && (source !== first.source || address === first.address);
  const peer = peers.every(isSameBackend) ? first : undefined;
  // Some servers stop trying a backend that has failed, or retry in the background.
  const maxAgeMs = peer ? elapsedMs() - beforeMs : currentMs;
  const suspects = failed
    .filter(({ attempt }) => attempt.sinceLastMs <= maxAgeMs)
    .sort((a, b) => a.attempt.sinceLastMs - b.attempt.sinceLastMs);
  return { suspects, peer };
}

/** Sends the request to a proxy's backend, from the proxy. `isFinal` is set if that says all there is to know. */
async function requestBackend(deps: TraceDeps, { source, address, port }: Peer, request: TraceRequest) {
  const send = async (TLS: boolean) => {
    const Http = { Path: request.Http?.Path ?? "/", TLS, Insecure: true };
    return (await traceTarget(deps, source, { ...targetRequest(request, address, port), Http })).http;
  };
  const http = await send(false);
  const mayWantTls =
    http?.status === 400 || (http?.status === undefined && http?.failure?.error !== undefined);
  const speaksTls = mayWantTls && (await send(true))?.status !== undefined;
  const isFinal = speaksTls || (http?.status !== undefined && http.status < 500);
  return { http, finding: backendFinding(source.container ?? "", http, speaksTls), isFinal };
}

/** Says what a backend's response to a plain HTTP request means for its proxy, `client`. */
export function backendFinding(client: string, http: HttpOutcome | undefined, speaksTls: boolean): Finding {
  const { status, failure, timings: { FirstByte: ms = 0 } = {} } = http ?? {};
  if (speaksTls) return finding("trace/backend-speaks-tls", client, { client });
  if (status === undefined)
    return finding(failure?.error === undefined ? "trace/no-response" : "trace/backend-not-http", client, {
      client,
    });
  if (status >= 500) return finding("trace/backend-fails", client, { status });
  return ms > slowMs
    ? finding("trace/backend-slow", client, { client, status, ms })
    : finding("trace/backend-works", client, { client, status });
}
