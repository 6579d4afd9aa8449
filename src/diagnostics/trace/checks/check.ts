import type { TraceTimings } from "../../../api/index.ts";
import type { IpAddress } from "../../../core/index.ts";
import type { Prober, TracedProbe } from "../probing/prober.ts";
import type { HttpOutcome } from "../protocol/evidence.ts";
import type { TargetRequest, TraceTarget } from "../protocol/rpcs.ts";
import { destinationsOf } from "../verdict/verdict.ts";

/** The input to each check that follows the first probes. */
export interface CheckContext {
  readonly request: TargetRequest;
  readonly target: TraceTarget;
  readonly prober: Prober;
  /** The first probe to each of the target's addresses. */
  readonly probes: readonly TracedProbe[];
  /** The one of `probes` to show: a failed one if there is any. */
  readonly shown: TracedProbe;
}

/** An HTTP request that got a 5xx status or timed out, which the server's own connections may explain. */
export interface ServerError {
  /** A slow request is never repeated, because each copy could tie up one of the server's few workers. */
  readonly isSlow: boolean;
  /** Sends the request again, and resolves once the server has had time to fail. */
  readonly resend?: (() => Promise<unknown>) | undefined;
}

/** What a check found. Texts are sentences. */
export interface CheckResult {
  readonly failure?: TracedProbe | undefined;
  readonly verified?: readonly string[];
  readonly unverified?: readonly string[];
  readonly findings?: readonly string[];
  readonly timings?: TraceTimings;
  readonly http?: HttpOutcome | undefined;
  readonly serverError?: ServerError | undefined;
  /** Set if the return path has a lower MTU than the source's interface. */
  readonly hasFragments?: boolean;
}

/** Turns a probe into a ping. */
export const ping = { protocol: "icmp", port: undefined } as const;

/** Returns the backends that reply to a ping promptly. After a failure, tries only the failed one. */
export async function pingable({ prober, probes, shown }: CheckContext): Promise<readonly IpAddress[]> {
  const { protocol, nodes } = shown.evidence;
  // A denied ping would show up in `weft flows` as if the container had sent it.
  if (protocol !== "icmp" && nodes.some(({ report }) => report?.decisions)) return [];
  const tried = (shown.trace.Reachable ? probes : [shown]).map(({ evidence }) => evidence);
  const addresses = [...new Set(tried.map((evidence) => destinationsOf(evidence).first))];
  const timeoutMs = 50 + 3 * Math.max(...tried.map(({ outcome }) => outcome.rttMs ?? 50));
  // Send several, since the path may be lossy.
  const packets = addresses.flatMap((address) => Array.from({ length: 5 }, () => ({ address })));
  const outcomes = await prober.send({ ...ping, kind: "sample", timeoutMs }, packets);
  return [
    ...new Set(packets.flatMap(({ address }, at) => (outcomes[at]?.result === "replied" ? address : []))),
  ];
}
