import type { Agent } from "../agent.ts";
import type { Protocol } from "../agent-protocol.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";

/** Limits concurrent probes. Running all of them together causes timeouts under emulation. */
const atOnce = 32;

const protocols: readonly Protocol[] = ["tcp", "udp", "icmp"];

/** A host or sandbox that can send and receive probes. */
export interface Place {
  readonly agent: Agent;
  readonly addresses: PlainAddresses;
}

/** A source, a destination, and whether the destination should be reachable. */
export type Line<Name extends string> = readonly [from: Name, to: Name, reached: boolean];

/** Probes every case with each protocol and family, and returns the unexpected results. */
export async function surprises<Name extends string>(
  places: Readonly<Record<Name, Place>>,
  lines: readonly Line<Name>[],
  families: readonly (keyof PlainAddresses)[] = ["ipv4", "ipv6"],
): Promise<readonly string[]> {
  const tries = lines.flatMap((line) =>
    families.flatMap((family) => protocols.map((protocol) => ({ line, family, protocol }))),
  );
  const outcome = async ({ line: [from, to, reached], family, protocol }: (typeof tries)[number]) => {
    const words = `${from} to ${to} by ${protocol} over ${family}`;
    const { agent } = places[from];
    const address = places[to].addresses[family];
    if (!reached) return (await agent.unreached(address, protocol)) === undefined ? `${words}: reached` : "";
    return agent.reach(address, protocol).then(
      () => "",
      (error: unknown) => `${words}: ${String(error)}`,
    );
  };
  const outcomes: string[] = [];
  for (let at = 0; at < tries.length; at += atOnce)
    outcomes.push(...(await Promise.all(tries.slice(at, at + atOnce).map(outcome))));
  return outcomes.filter((one) => one !== "");
}
