// A server that accepts a connection and then turns the client away often says why. Few clients log it.

import { defineFindings, type Finding } from "../../../api/index.ts";
import { parseAddress } from "../../../core/index.ts";
import { formatSocketAddress } from "../../../network/ports/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { TraceSource } from "../probing/find.ts";
import { callSource, createProber } from "../probing/prober.ts";
import type { Destination } from "../protocol/application-rpcs.ts";
import type { ProbeOutcome } from "../protocol/evidence.ts";
import { type ProbeSpec, resolveRpc } from "../protocol/rpcs.ts";
import { isError } from "./log-errors.ts";

export const localhost = parseAddress("127.0.0.1");

const finding = defineFindings({
  "trace/not-accepting/hung-up": (a: { server: string; line: string }) => [
    "problem",
    `${a.server} accepts a connection and hangs up${a.line && ` after sending "${a.line}"`}.`,
    "Change the server's settings so that it admits this client. Its logs may say more.",
  ],
});

/** Opens one connection without following its packets. Without a request, it waits briefly for the server to hang up. */
export async function connect(
  deps: TraceDeps,
  { node, container }: TraceSource,
  { address, port }: Destination,
  method: Partial<ProbeSpec> = {},
): Promise<ProbeOutcome> {
  const sender = { node, container, protocol: "tcp", port } as const;
  // The nodes on the path must expect the probe, or they would report it as a flow.
  const [{ nodes }] = await callSource(
    deps,
    sender,
    resolveRpc,
    { ...sender, to: address, isIpv6: false },
    1,
  );
  const prober = createProber(deps, sender, nodes, false);
  const [outcome = { result: "silent" }] = await prober.send({ kind: "hold", ...method }, [{ address }]);
  return outcome;
}

export function hangUpFinding(server: string, { parting: line = "" }: ProbeOutcome): Finding {
  return finding("trace/not-accepting/hung-up", server, { server, line });
}

/** Reports a server that sends `source` an error and hangs up. Some servers greet and hang up by design. */
export async function checkHangUp(
  deps: TraceDeps,
  source: TraceSource,
  destination: Destination,
  server = "The server",
): Promise<readonly Finding[]> {
  const outcome = await connect(deps, source, destination);
  if (!isError(outcome.parting ?? "")) return [];
  const { address, port } = destination;
  const name = deps.controller.services().find(({ vips }) => vips.includes(address))?.name;
  return [hangUpFinding(`${name ?? server} at ${formatSocketAddress(address, port)}`, outcome)];
}
