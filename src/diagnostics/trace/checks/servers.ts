import { withFailure } from "../probing/prober.ts";
import type { Symptom } from "../protocol/evidence.ts";
import { contextOf } from "../verdict/trace-context.ts";
import { destinationsOf } from "../verdict/verdict.ts";
import type { CheckContext, CheckResult } from "./check.ts";

/** Reports how many servers were seen to pick up a probe. */
export async function checkServers({
  prober,
  probes,
  shown,
  target: { service },
}: CheckContext): Promise<CheckResult> {
  const { protocol, outcome } = shown.evidence;
  if (protocol === "icmp") return { unverified: ["A ping doesn't test any server. Add a port to do that."] };
  if (outcome.result === "closed" && probes.length > 1) {
    // Closing right away may be all that the server does, unless other backends wait for a request.
    const idle = await prober.send(
      { kind: "hold" },
      probes.map(({ evidence }) => ({ address: evidence.address })),
    );
    const { Verdict, Advice: advice } = shown.trace;
    if (idle.some(({ result }) => result === "replied"))
      return {
        failure: withFailure(shown, {
          cause: "not-accepting",
          verdict: `${Verdict} Other backends keep it open.`,
          advice,
        }),
      };
  }
  const ends = probes.map(({ evidence }) => destinationsOf(evidence));
  const count = (some: typeof ends) => new Set(some.map(({ final }) => final)).size;
  const total = Math.max(count(ends), service && !service.prefersLocal ? service.tasks : 0);
  const inspected = count(ends.filter(({ receiver }) => receiver?.unaccepted !== undefined));
  const servers = (number: number) => (total === 1 ? "The server" : `${number} of ${total} backends`);
  const action = protocol === "udp" ? "read the datagram" : "accepted the connection";
  const unverified = [
    ...(inspected < total
      ? [`${servers(total - inspected)} could not be inspected, so a hung process would go unnoticed.`]
      : []),
    ...(outcome.result === "silent"
      ? ["The server did not reply, which is common with UDP, so its replies were not tested."]
      : []),
  ];
  return { verified: inspected > 0 ? [`${servers(inspected)} ${action}.`] : [], unverified };
}

/** Symptoms with advice fail the trace. The others also occur in healthy systems, or just after a fix. */
const symptoms: readonly (readonly [Symptom, text: string, advice?: string])[] = [
  [
    "unread",
    "a request that the server has not read for over 5 s",
    "The server accepts connections but doesn't process them. Check its logs, or restart it.",
  ],
  [
    "unacknowledged",
    "data that is unacknowledged after repeated retransmissions",
    "Make the client reconnect. If it stalls again, use `weft capture` to see which packets are lost.",
  ],
  [
    "connecting",
    "no reply to several connection attempts. Unlike the probes, it may match a rule for its user or source port",
  ],
  ["blocked", "data waiting for over 5 s because the other end is not reading"],
  ["retransmitting", "more than 3% of segments retransmitted"],
];

/** Reports the kernel's statistics on the application's own connections. */
export function checkConnections({ probes, shown }: CheckContext): CheckResult {
  const namespaces = probes.flatMap(({ evidence }) =>
    evidence.probe === 0 ? contextOf(evidence).namespaces : [],
  );
  const found = symptoms.flatMap(([symptom, text, advice]) =>
    namespaces.flatMap((ns) => {
      const count = ns.symptoms?.filter((one) => one === symptom).length ?? 0;
      const connections = count === 1 ? "an existing connection" : `${count} existing connections`;
      return count === 0 ? [] : { text: `${ns.name} has ${connections} with ${text}.`, advice };
    }),
  );
  const [first] = found;
  if (first?.advice === undefined) return { findings: found.map(({ text }) => text) };
  const verdict = `New connections open, but ${first.text}`;
  return { failure: withFailure(shown, { cause: "other", verdict, advice: first.advice }) };
}
