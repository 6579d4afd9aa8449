import type { Agent } from "../agent.ts";
import type { Protocol } from "../agent-protocol.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";

/** Limits concurrent probes. Running all of them together causes timeouts under emulation. */
const concurrency = 32;

const protocols: readonly Protocol[] = ["tcp", "udp", "icmp"];

/** A host or sandbox that can send and receive probes. */
export interface ProbeParty {
  readonly agent: Agent;
  readonly addresses: PlainAddresses;
}

export type ReachCase<Name extends string> = readonly [from: Name, to: Name, reached: boolean];

/** Probes every case with each protocol and family, and returns the unexpected results. */
export async function mismatches<Name extends string>(
  parties: Readonly<Record<Name, ProbeParty>>,
  cases: readonly ReachCase<Name>[],
  families: readonly (keyof PlainAddresses)[] = ["ipv4", "ipv6"],
): Promise<readonly string[]> {
  const probes = cases.flatMap((line) =>
    families.flatMap((family) => protocols.map((protocol) => ({ line, family, protocol }))),
  );
  const outcome = async ({ line: [from, to, reached], family, protocol }: (typeof probes)[number]) => {
    const label = `${from} to ${to} by ${protocol} over ${family}`;
    const { agent } = parties[from];
    const address = parties[to].addresses[family];
    if (!reached) return (await agent.unreached(address, protocol)) === undefined ? `${label}: reached` : "";
    return agent.reach(address, protocol).then(
      () => "",
      (error: unknown) => `${label}: ${String(error)}`,
    );
  };
  const outcomes: string[] = [];
  for (let at = 0; at < probes.length; at += concurrency)
    outcomes.push(...(await Promise.all(probes.slice(at, at + concurrency).map(outcome))));
  return outcomes.filter((one) => one !== "");
}
