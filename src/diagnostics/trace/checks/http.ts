import { STATUS_CODES } from "node:http";
import { withFailure, worstOf } from "../probing/prober.ts";
import type { ProbeOutcome } from "../protocol/evidence.ts";
import type { TraceFailure } from "../verdict/trace-context.ts";
import { destinationsOf } from "../verdict/verdict.ts";
import type { CheckContext, CheckResult } from "./check.ts";
import { mtuAdvice } from "./size.ts";

/** Leaves time for the handshake within the RPC timeout. */
export const requestTimeoutMs = 7000;
/** Enough for a proxy to retransmit its SYN. */
const resendTimeoutMs = 2500;

/** Sends the HTTP request, if there is one, to every backend. */
export async function checkHttp(
  { request, prober, probes, shown, target }: CheckContext,
  earlier: readonly CheckResult[],
): Promise<CheckResult> {
  if (request.Http === undefined) return {};
  const method = {
    kind: "established",
    request: { ...request.Http, host: request.host ?? request.To },
  } as const;
  const outcomes = await prober.send(
    { ...method, timeoutMs: requestTimeoutMs },
    probes.map(({ evidence }) => ({ address: evidence.address })),
  );
  const isBad = ({ http }: ProbeOutcome) =>
    http?.status === undefined || http.status >= 400 || http.failure !== undefined;
  // Later probes go directly to a backend, so they identify it.
  const at = Math.max(0, outcomes.findLastIndex(isBad));
  const [outcome = shown.evidence.outcome, probe = shown] = [outcomes[at], probes[at]];
  const { status = 0, bodyBytes, isComplete, failure } = outcome.http ?? {};
  const timings = { DNS: target.lookupMs, ...outcome.http?.timings };
  if (!isBad(outcome)) {
    const verified = [`The server responded with ${statusText(status)}, and ${bodyBytes} bytes were read.`];
    return {
      timings,
      http: outcome.http,
      verified,
      unverified: [
        ...(status >= 300 ? ["The redirect was not followed."] : []),
        ...(isComplete ? [] : ["The rest of the body was still arriving."]),
      ],
    };
  }

  const { address } = probe.evidence;
  const findings =
    outcomes.length > 1 ? [`${outcomes.filter(isBad).length} of ${outcomes.length} requests failed.`] : [];
  // Any request shows a rule that drops data, so don't start a slow one twice.
  const isUnanswered = failure?.phase === "FirstByte" && failure.error === undefined;
  const retry = isUnanswered ? { ...method, request: { ...method.request, Path: "/" } } : method;
  const repeated = failure || !outcome.http ? worstOf(await prober.trace(retry, [{ address }])) : undefined;
  if (repeated && (repeated.trace.Cause === "firewall" || !outcome.http))
    return { timings, findings, failure: repeated };
  const { final, receiver } = destinationsOf(probe.evidence);
  const server = (final === address || probes.length === 1 ? receiver?.name : undefined) ?? request.To;
  const explained = explainRequest(server, outcome, earlier);
  const hasTimedOut = failure?.phase === "FirstByte" && explained.cause === "http";
  const packets = probes.map(({ evidence }) => ({ address: evidence.address }));
  const isSlow = isUnanswered || status === 504 || (timings.FirstByte ?? 0) > resendTimeoutMs;
  const resend = isSlow ? undefined : () => prober.send({ ...method, timeoutMs: resendTimeoutMs }, packets);
  const serverError = status >= 500 || hasTimedOut ? { isSlow, resend } : undefined;
  return { timings, findings, http: outcome.http, serverError, failure: withFailure(probe, explained) };
}

/** Judges a request that failed. `earlier` has the results of the checks before it. */
export function explainRequest(
  server: string,
  { http, errno, result }: ProbeOutcome,
  earlier: readonly CheckResult[],
): TraceFailure {
  if (http === undefined)
    return {
      cause: "not-seen",
      verdict: `The request could not connect to ${server} (${errno ?? result}), although other probes did.`,
      advice: "",
    };
  const { status = 0, bodyBytes, failure } = http;
  const checkLogs = `Check the logs of ${server}.`;
  if (failure === undefined)
    return {
      cause: "http",
      verdict: `The connection works, but ${server} responded with ${statusText(status)}.`,
      advice: checkLogs,
    };
  const { phase, error } = failure;
  const step = {
    TLS: "the TLS handshake",
    FirstByte: "the request",
    Body: `the response body (${bodyBytes} bytes so far)`,
  }[phase];
  const verdict = `The connection to ${server} opens, but ${step} ${error === undefined ? `timed out after ${requestTimeoutMs / 1000} s` : `failed: ${error}`}.`;
  if (error === undefined && earlier.some(({ hasFragments }) => hasFragments))
    return {
      cause: "mtu",
      verdict: `${verdict} The return path has a lower MTU than the source's interface.`,
      advice: mtuAdvice,
    };
  if (phase === "TLS" && error !== undefined)
    return {
      cause: "tls",
      verdict,
      advice:
        "Check that the port serves TLS with a valid certificate chain for this name, and that the source has its CA (usually in the ca-certificates package). To skip verification, use --insecure.",
    };
  return {
    cause: "http",
    verdict,
    advice:
      "No rule was seen dropping its packets. `weft capture` and the server's logs show whether it sent a response.",
  };
}

/** Formats a status code, such as `HTTP 502 Bad Gateway`. */
export function statusText(status: number): string {
  return `HTTP ${status} ${STATUS_CODES[status] ?? ""}`.trim();
}
