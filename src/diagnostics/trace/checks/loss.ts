// One probe can't tell a lossy path from a healthy or a blocked one. This check sends many, each on its own
// flow, so that it also finds loss that affects only some flows.

import type { TraceCause } from "../../../api/index.ts";
import { type TracedProbe, withFailure, worstOf } from "../probing/prober.ts";
import { destinationsOf } from "../verdict/verdict.ts";
import { type CheckContext, type CheckResult, ping, pingable } from "./check.ts";

/** A second batch follows if the first shows partial loss. */
const batchSize = 50;
/** Fewer lost probes than this are reported, but don't fail the trace. */
const minLost = 3;
/** Failures that mean only that a packet vanished. Their verdicts describe a path that is blocked entirely. */
const vanished: readonly (TraceCause | undefined)[] = ["underlay", "not-seen"];

/** Measures the loss rate, and traces a lost probe to find where it happens. */
export async function checkLoss(ctx: CheckContext): Promise<CheckResult> {
  const { shown } = ctx;
  const { Reachable, Cause } = shown.trace;
  if (!Reachable && !vanished.includes(Cause) && Cause !== "firewall") return {};
  // Hosts often ban clients that open many connections, as `ufw limit` does, so they get pings instead.
  const { protocol, outcome } = shown.evidence;
  const isReplyingContainer =
    Boolean(destinationsOf(shown.evidence).receiver?.container) && outcome.result !== "silent";
  const usesPings = Reachable ? !isReplyingContainer : protocol === "udp";
  const result = await measureLoss(ctx, usesPings);
  // Routers drop pings first, so confirm their loss with TCP.
  return usesPings && protocol === "tcp" && result.failure ? measureLoss(ctx, false) : result;
}

async function measureLoss(ctx: CheckContext, usesPings: boolean): Promise<CheckResult> {
  const { prober, probes, shown, target } = ctx;
  const { Reachable } = shown.trace;
  const { protocol, address } = shown.evidence;
  const direct = Reachable ? target.lookup.addresses : [address];
  const addresses = usesPings ? await pingable(ctx) : direct;
  if (addresses.length === 0)
    return Reachable
      ? { unverified: ["Packet loss was not measured, because the server can't be pinged."] }
      : {};

  // A blocked path always takes the full timeout, so keep it short.
  const method = { ...(usesPings && ping), kind: "sample", timeoutMs: Reachable ? undefined : 600 } as const;
  const packets = (length: number) =>
    Array.from({ length }, (_, at) => ({ address: addresses[at % addresses.length] ?? address }));
  const sendBatch = async () =>
    (await prober.send(method, packets(batchSize))).map(({ result }) => result === "replied");
  const results = await sendBatch();
  const noun = usesPings ? "pings" : "probes";
  if (!results.includes(false))
    return Reachable ? { verified: [`None of ${batchSize} ${noun} were lost.`] } : {};
  if (isCutOff(results)) {
    if (!Reachable) return {};
    const failure = worstOf(await prober.trace(method, packets(batchSize)));
    const cause = failure?.trace.Cause;
    if (failure && cause !== "firewall" && !vanished.includes(cause)) return { failure };
    const rule = cause === "firewall" ? ` ${failure?.trace.Verdict}` : "";
    return {
      unverified: [
        `Packet loss was not measured, because a burst of ${noun} was cut off after ${results.indexOf(false)}. A rate limit does that, and may also affect busy clients.${rule}`,
      ],
    };
  }

  results.push(...(await sendBatch()));
  const lost = results.filter((hasPassed) => !hasPassed).length;
  const rate = `${lost} of ${results.length} ${noun} were lost.`;
  if (lost < minLost) return { findings: [rate] };
  const traced = await prober.trace(method, packets(2 * batchSize));
  const located = worstOf(traced) ?? worstOf(probes);
  // A UDP server may receive every datagram and reply to only some.
  if (located === undefined && protocol === "udp")
    return { findings: [`${lost} of ${results.length} ${noun} got no reply.`] };
  if (
    located !== undefined &&
    (!vanished.includes(located.trace.Cause) || isDeadBackend(ctx, located, traced))
  )
    return {
      failure: { ...located, trace: { ...located.trace, Verdict: `${located.trace.Verdict} ${rate}` } },
    };

  const hop = located?.trace.Hops.at(-1);
  const verdict = `The path has partial packet loss: ${rate}${hop ? ` One was lost after ${hop.Namespace}, ${hop.Text}.` : ""}`;
  const advice =
    "Check that part of the path for congestion, rate limits or a faulty link. `weft node ping` shows the loss between nodes.";
  return { failure: withFailure(located ?? shown, { cause: "packet-loss", verdict, advice }) };
}

/** Whether nearly everything after the first loss was lost too, which random loss doesn't do. */
function isCutOff(results: readonly boolean[]): boolean {
  const rest = results.slice(results.indexOf(false));
  return rest.length >= 5 && rest.filter(Boolean).length < 0.1 * rest.length;
}

/** Behind a load balancer, one unreachable backend also looks like partial loss. */
function isDeadBackend(
  { probes, target }: CheckContext,
  lost: TracedProbe,
  traced: readonly TracedProbe[],
): boolean {
  const { final } = destinationsOf(lost.evidence);
  const others = [...probes, ...traced]
    .filter(({ trace }) => trace.Reachable)
    .map(({ evidence }) => destinationsOf(evidence).final);
  return (target.service?.tasks ?? 0) > 1 && final !== lost.evidence.address && !others.includes(final);
}
