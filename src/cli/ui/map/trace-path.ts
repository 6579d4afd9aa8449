import type { TraceHop } from "../../../api/index.ts";
import { itemId } from "../snapshot.ts";
import { type Graph, type Line, lineId } from "./graph.ts";

/** Returns the IDs of the map items that could represent a hop, most specific first. */
export function itemsAt({ Node, Namespace }: TraceHop): readonly string[] {
  const node = itemId("node", Node);
  return Namespace === Node ? [node] : [itemId("container", Namespace, Node), node];
}

/** A trace's path as drawn on the map. */
export interface TracePath {
  /** IDs of the cards that the probe passed through, in order of first visit. */
  readonly cards: readonly string[];
  readonly lines: readonly Line[];
  /** The card of the last hop. */
  readonly last: string | undefined;
}

/** Maps hops onto cards and lines. Return hops that retrace the forward path add no extra line. */
export function tracePathOf(hops: readonly TraceHop[], { cardOf }: Pick<Graph, "cardOf">): TracePath {
  const visits = hops.flatMap((hop) =>
    itemsAt(hop)
      .flatMap((id) => cardOf.get(id) ?? [])
      .slice(0, 1),
  );
  const lines = new Map<string, Line>();
  for (const [at, to] of visits.entries()) {
    const line: Line = {
      from: visits[at - 1] ?? to,
      to,
      kind: "trace",
      label: "probe path",
      bytesPerSecond: 0,
    };
    if (line.from !== to && !lines.has(lineId({ ...line, from: to, to: line.from })))
      lines.set(lineId(line), line);
  }
  return { cards: [...new Set(visits)], lines: [...lines.values()], last: visits.at(-1) };
}
