// A 5xx status or a timeout is usually about the next hop. So weft looks at the connections that the server
// made for the request, and then does the same for the server behind it.

import type { TraceRequest } from "../../../api/index.ts";
import { formatSocketAddress } from "../../../network/ports/index.ts";
import { currentMs } from "../../../policy/index.ts";
import type { ServerError } from "../checks/check.ts";
import { statusText } from "../checks/http.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { TraceSource } from "../probing/find.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import type { TraceResult } from "../trace.ts";
import { observe, type Peer, probeAttempts, targetRequest, traceTarget } from "./attempts.ts";
import { describe } from "./dead-end.ts";
import { type Hint, logAdvice, loggedErrorText, problemText } from "./dead-end-text.ts";

/** Through how many servers a request is followed, as in Traefik, nginx and the application. */
const maxServers = 3;
/** A response that takes longer may run into a proxy's timeout. */
const slowMs = 1000;

const noResponse = "That server does not respond to the request in time.";
const tooSlow = (client = "the proxy") => `Make that server faster, or raise the read timeout in ${client}.`;

/** Follows the connections that a request with a server error or a timeout has caused. */
export async function followRequest(
  deps: TraceDeps,
  asked: TraceResult,
  request: TraceRequest,
): Promise<TraceResult> {
  const { verdict = "", resend } = asked.serverError ?? {};
  const story = [verdict];
  const errors: string[] = [];
  const endWith = ({ trace, evidence }: TraceResult): TraceResult => ({
    evidence,
    trace: {
      ...trace,
      Verdict: [...story, trace.Verdict].join(" "),
      Hops: [...asked.trace.Hops, ...trace.Hops],
    },
  });
  const elapsedMs = () => deps.clock.monotonic() - (asked.requestedAt ?? 0);
  let { servers = [], http } = asked;
  let advice: string | undefined;
  let logs = asked.trace.Advice;

  for (let depth = 0; depth < maxServers && servers.length > 0; depth++) {
    const { suspects, peer } = await observeRequest(deps, servers, resend, elapsedMs);
    const { result } = await probeAttempts(deps, suspects, request);
    if (result !== undefined) return endWith(result);

    const [server] = peer ? [peer.source] : servers;
    const subject = server?.container ? await describe(deps, server.container, [server.node]) : undefined;
    const [problem, error] = subject ? [problemText(subject), loggedErrorText(subject, elapsedMs())] : [];
    if (problem !== undefined) story.push(problem);
    if (error !== undefined) errors.push(error);
    if (subject && (depth === 0 || error)) logs = logAdvice(subject);
    if (peer === undefined) break;

    const onward = await traceTarget(deps, peer.source, targetRequest(request, peer.address, peer.port));
    servers = onward.servers ?? [];
    const backend = `${servers[0]?.container ?? "a server"} at ${formatSocketAddress(peer.address, peer.port)}`;
    story.push(`For this request, ${peer.source.container} connected to ${backend}.`);
    // A server that is still working on the slow request may have no worker left to accept the probe.
    const isBusy = resend === undefined && onward.trace.Cause === "not-accepting";
    if (!onward.trace.Reachable && !isBusy) return endWith(onward);
    if (resend === undefined && depth === 0) {
      story.push(noResponse);
      advice = tooSlow(peer.source.container);
    }
    // Only a proxy's backend gets an HTTP request. An application's peer may be a database.
    if (resend === undefined || http?.status !== 502) continue;
    const direct = await requestBackend(deps, peer, request);
    story.push(direct.hint.text);
    advice = direct.hint.advice ?? advice;
    http = direct.http;
    if (direct.isFinal) break;
  }
  return {
    ...asked,
    trace: { ...asked.trace, Verdict: [...story, ...errors].join(" "), Advice: advice ?? logs },
  };
}

/**
 * Returns the servers' attempts that may explain the request, and the one backend that they used for it. Repeats
 * the request if possible, because a shorter window includes less of the servers' other work.
 */
async function observeRequest(
  deps: TraceDeps,
  servers: readonly TraceSource[],
  resend: ServerError["resend"],
  elapsedMs: () => number,
) {
  if (resend !== undefined) await observe(deps, servers); // starts the watch
  const beforeMs = resend === undefined ? 0 : elapsedMs();
  await resend?.();
  const windowMs = elapsedMs() - beforeMs;
  const { failed, peers } = await observe(deps, servers, windowMs);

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
  const hint = backendHint(source.container ?? "", http, speaksTls);
  return { http, hint, isFinal: speaksTls || (http?.status !== undefined && http.status < 500) };
}

/** Says what a backend's response to a plain HTTP request means for its proxy. */
export function backendHint(proxy: string, http: HttpOutcome | undefined, speaksTls: boolean): Hint {
  const { status, failure, timings: { FirstByte = 0 } = {} } = http ?? {};
  if (speaksTls)
    return {
      text: "That backend speaks HTTPS, not plain HTTP.",
      advice: `Configure ${proxy} to connect with https, and to accept the backend's certificate.`,
    };
  if (status === undefined)
    return failure?.error === undefined
      ? { text: noResponse, advice: tooSlow(proxy) }
      : {
          // weft can't see which protocol the proxy uses, so the advice remains to read the logs.
          text: `That backend does not speak HTTP. This is normal for FastCGI, and only a problem if ${proxy} connects with HTTP (proxy_pass in nginx).`,
        };
  if (status >= 500) return { text: `That backend itself responds with ${statusText(status)}.` };
  const works = `Asked directly over plain HTTP, it responds with ${statusText(status)}`;
  return FirstByte > slowMs
    ? { text: `${works}, but only after ${(FirstByte / 1000).toFixed(1)} s.`, advice: tooSlow(proxy) }
    : {
        text: `${works}.`,
        advice: `Check that ${proxy} connects with http rather than https, and its limits on the size of responses.`,
      };
}
