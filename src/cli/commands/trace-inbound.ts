import { isIP } from "node:net";
import type { InboundTraceRequest, Trace } from "../../api/index.ts";
import { type CliContext, write } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";

/** Whether a trace's source is a client outside the cluster, which the user must connect from. */
export function isOutsideClient(from: string): boolean {
  return from === "outside" || isIP(from) !== 0;
}

/** Asks the user to connect once the nodes are watching, and returns the trace of that attempt. */
export async function traceOutsideClient(context: CliContext, request: InboundTraceRequest): Promise<Trace> {
  const { Client = "outside", Port, Protocol, WaitSeconds } = request;
  for await (const { Watching = [], Trace } of context.client.traceInbound(request)) {
    if (Trace !== undefined) return Trace;
    const nodes = Watching.length > 5 ? `${Watching.length} nodes` : printable(Watching.join(", "));
    await write(
      context.environment.stderr,
      `Watching port ${Port}/${Protocol} on ${nodes} for ${WaitSeconds}s. Connect from ${Client} now.\n`,
    );
  }
  throw new ExitError(1, "the daemon stopped before the trace finished");
}
