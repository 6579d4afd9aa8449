// A manager gets a two-way stream to a node by a question. The node answers it by opening one more connection to this manager.
import type { Duplex } from "node:stream";
import { z } from "zod";
import { type Id, WeftError } from "../../core/index.ts";
import { IdText } from "../../core/store/index.ts";
import type { Manager } from "../manager/manager.ts";
import type { Managers } from "./managers.ts";
import { type NodeMethod, nodeMethod } from "./question.ts";
import type { NodeRpc } from "./questions.ts";

/** A question that asks a node for a stream. Its body is a replicated record, so secrets belong into the stream. */
export type StreamQuestion<Body> = NodeMethod<
  { readonly manager: Id; readonly ticket: Id; readonly body: Body },
  never
>;

/** How long a node may take to connect, in ms. */
const waitForNodeMs = 10_000;

/** Defines a {@link StreamQuestion}. `name` is unique among the questions of all features. */
export function streamQuestion<Body>(name: string, body: z.ZodType<Body>): StreamQuestion<Body> {
  return nodeMethod({ name, body: z.object({ manager: IdText, ticket: IdText, body }), item: z.never() });
}

/**
 * Returns a stream to another node. It closes when the node falls silent or is removed. Throws NODE_UNREACHABLE with the node's reason,
 * QUOTA_EXCEEDED, and the reason of `signal`.
 */
export async function openStream<Body>(
  { manager, nodeRpc }: { readonly manager: Pick<Manager, "dialBacks">; readonly nodeRpc: NodeRpc },
  asked: StreamQuestion<Body>,
  { node, body, signal }: { readonly node: Id; readonly body: Body; readonly signal: AbortSignal },
): Promise<Duplex> {
  const dialBack = manager.dialBacks.expect(node);
  const [answer] = await nodeRpc.collect(
    asked,
    { manager: nodeRpc.own, ticket: dialBack.ticket, body },
    { nodes: [node], idleMs: waitForNodeMs, signal },
  );
  const { connection } = dialBack;
  if (connection?.destroyed === false && answer !== undefined && answer.failure === undefined)
    return connection;
  dialBack.close();
  signal.throwIfAborted();
  const reason = answer?.failure ?? "it did not connect back to the manager";
  throw new WeftError("NODE_UNREACHABLE", `cannot reach node ${nodeRpc.hostnameOf(node)}: ${reason}`);
}

/** Lets this node open the streams that managers ask for. `accept` returns what serves a stream, or throws why there is none. */
export function acceptStreams<Body>(
  node: { readonly managers: Pick<Managers, "at">; readonly nodeRpc: NodeRpc },
  asked: StreamQuestion<Body>,
  accept: (body: Body) => Promise<(connection: Duplex) => void>,
): void {
  node.nodeRpc.handle(asked, async ({ manager, ticket, body }, signal) => {
    const serve = await accept(body);
    serve(await node.managers.at(manager).dialBack(ticket, signal));
    return [];
  });
}
