// Finds MTU black holes without sending application data. A padded SYN tests the forward path of a TCP
// connection. The server decides the size of its own packets, so a large ping stands in for them.

import { type TracedProbe, withFailure, worstOf } from "../probing/prober.ts";
import type { ProbeOutcome } from "../protocol/evidence.ts";
import type { Sender } from "../protocol/rpcs.ts";
import { destinationsOf } from "../verdict/verdict.ts";
import { type CheckContext, type CheckResult, ping, pingable } from "./check.ts";

/** Caps the size on loopback interfaces. */
const jumboBytes = 9000;
/** A lower limit is more likely a filter for padded SYNs or large pings than an MTU. */
const minMtu = { anywhere: 576, externalPing: 1100 } as const;

export const mtuAdvice =
  'Lower the MTU of the host\'s uplink, or recreate the network with -o com.docker.network.driver.mtu=BYTES. Alternatively, stop the path from dropping ICMP "packet too big" errors.';

const hasReply = (outcome: ProbeOutcome | undefined) => outcome?.result === "replied";

/** Checks that full-size packets reach every backend and return from it. */
export async function checkSize(ctx: CheckContext): Promise<CheckResult> {
  const { prober, probes, shown, request } = ctx;
  const { protocol } = shown.evidence;
  const paths = probes.map(({ evidence }) => {
    const { maxBytes = jumboBytes } = evidence.outcome;
    const wanted = request.Size ?? Math.min(maxBytes, jumboBytes);
    const { first, final } = destinationsOf(evidence);
    // A ping doesn't follow port forwarding.
    return {
      address: first,
      size: protocol === "tcp" ? Math.min(wanted, maxBytes) : wanted,
      isDirect: first === final,
    };
  });
  const size = Math.min(...paths.map((path) => path.size));
  const packets = `${size}-byte packets`;

  let verified: readonly string[] = [];
  if (protocol === "tcp") {
    const outcomes = await prober.send({ kind: "packet" }, paths);
    const failure = await findBlackHole(
      ctx,
      {},
      paths.filter((_, at) => !hasReply(outcomes[at])),
    );
    if (failure) return { failure };
    if (outcomes.some(({ errno }) => errno === "EMSGSIZE"))
      verified = ["Path MTU discovery works toward the server."];
    else if (outcomes.every(hasReply)) verified = [`${packets} reach the server.`];
  } else if (protocol === "udp" && request.Size !== undefined) {
    const failure = worstOf(await prober.trace({ kind: "packet" }, paths));
    if (failure) return { failure };
    verified = [`${packets} reach the server.`];
  }
  const untested = (reason: string) => ({
    verified,
    unverified: [
      `Full-size ${verified.length > 0 ? "replies" : "packets"} were not tested, because ${reason}.`,
    ],
  });

  const responsive = await pingable(ctx);
  const pinged = paths.filter(({ address }) => responsive.includes(address));
  const echoes = await prober.send({ ...ping, kind: "packet" }, pinged);
  const failure = await findBlackHole(
    ctx,
    ping,
    pinged.filter((_, at) => !hasReply(echoes[at])),
  );
  if (failure !== undefined) {
    const { Cause, Hops, Verdict } = failure.trace;
    const mayBePingFilter =
      protocol !== "icmp" && Cause === "firewall" && Hops.at(-1)?.Direction === "forward";
    return mayBePingFilter
      ? { ...untested("a rule drops large pings"), findings: [`With a large ping: ${Verdict}`] }
      : { failure };
  }

  if (
    echoes.some(
      ({ reply, maxBytes = 0 }, at) => reply === "fragmented" && (pinged[at]?.size ?? 0) <= maxBytes,
    )
  ) {
    const text = `The return path has a lower MTU: ${packets} come back only as fragments. TCP doesn't fragment, so large responses hang unless path MTU discovery works for the server. To test that, trace to the URL of a large file.`;
    return { verified, unverified: [text], hasFragments: true };
  }
  if (echoes.filter((echo) => hasReply(echo) && echo.reply !== "truncated").length < paths.length)
    return untested("that takes a large ping, which the server or a network policy doesn't allow");
  if (!paths.every(({ isDirect }) => isDirect)) return untested("a ping can't follow a published port");
  return { verified: [...verified, `${size}-byte pings get through in both directions.`] };
}

/** Traces large packets that got no reply, and blames their size only if smaller ones get through. */
async function findBlackHole(
  { prober, shown }: CheckContext,
  sender: Partial<Sender>,
  [lost]: readonly { readonly address: TracedProbe["evidence"]["address"]; readonly size: number }[],
): Promise<TracedProbe | undefined> {
  if (lost === undefined) return undefined;
  const method = { ...sender, kind: "packet" } as const;
  // Send several, so that a load balancer picks the affected backend again.
  const failure = worstOf(await prober.trace(method, [lost, lost, lost, lost]));
  if (failure === undefined) return undefined;
  const sizes = [
    minMtu.anywhere,
    800,
    1000,
    ...Array.from({ length: 21 }, (_, step) => minMtu.externalPing + 20 * step),
  ].filter((size) => size < lost.size);
  const outcomes = await prober.send(
    method,
    [...sizes, lost.size, minMtu.anywhere].map((size) => ({ address: lost.address, size })),
  );
  const firstLost = outcomes.findIndex((outcome) => !hasReply(outcome));
  const limit = sizes[firstLost - 1];
  // A rate limit also cuts off a burst, but wouldn't let another small packet through.
  if (limit === undefined || !hasReply(outcomes.at(-1))) return undefined;

  const { trace } = failure;
  const passing = `The largest size that got a reply was ${limit} bytes.`;
  if (trace.Cause !== "not-seen" || destinationsOf(shown.evidence).receiver !== undefined)
    return { ...failure, trace: { ...trace, OtherFindings: [passing, ...trace.OtherFindings] } };
  if (limit < minMtu.externalPing && sender === ping) return undefined;
  const verdict = `The path between ${trace.Hops.at(-1)?.Namespace} and ${lost.address} has an MTU black hole: it silently drops ${lost.size}-byte packets. ${passing}`;
  return withFailure(failure, { cause: "mtu", verdict, advice: mtuAdvice });
}
