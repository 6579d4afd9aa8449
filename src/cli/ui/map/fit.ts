// Fits the map to the window. Zooming out makes space for more columns, so layout and zoom are chosen together.

import { inFlowOrder } from "./flow-order.ts";
import type { Graph } from "./graph.ts";
import { type Box, columnsIn, Grid } from "./grid.ts";
import { type Layout, layoutOf } from "./layout.ts";
import { costOf } from "./untangle.ts";

export type Size = Pick<Box, "width" | "height">;

/** A layout and the number of columns in its grid. */
export interface Arrangement {
  readonly layout: Layout;
  readonly columns: number;
}

/**
 * Names are illegible below `min`, so a map that is still too large scrolls instead. Below `detailed`, cards show only
 * their name and state.
 */
export const zoomRange = { min: 0.4, detailed: 0.75, max: 2 } as const;

/** How much larger on screen a layout must be to make up for each unit of average line cost. */
const tangleWeight = 0.3;
/** Flat, wide layouts are tried last, and must be this much better to be chosen. */
const minGain = 1.03;

/** Returns the zoom factor, at most 1, at which the whole map is visible. */
export function zoomToFit({ layout, columns }: Arrangement, { width, height }: Size): number {
  const grid = new Grid(width, columns);
  return Math.min(1, width / grid.width, height / grid.height(layout));
}

/** Keeps the cards in place, unless the new ones would shrink the map below `detailed` and a new layout is larger. */
export function rearrange(graph: Graph, before: Arrangement, size: Size): Arrangement {
  const kept = { ...before, layout: layoutOf(graph, before.columns, before.layout) };
  const zoom = Math.max(zoomRange.min, zoomToFit(kept, size));
  if (zoom >= Math.min(zoomRange.detailed, zoomToFit(before, size))) return kept;
  const fresh = arrangeToFit(graph, size);
  return zoomToFit(fresh, size) > zoom ? fresh : kept;
}

/** Tries several grid widths and frame shapes, and returns the best mix of large cards and simple lines. */
export function arrangeToFit(graph: Graph, size: Size): Arrangement {
  const order = inFlowOrder(graph);
  const candidates: (Arrangement & { readonly score: number })[] = [];
  for (const depth of [4, 2, 1])
    for (const isTiered of [true, false])
      for (let columns = columnsIn(size.width); columns <= columnsIn(size.width / zoomRange.min); columns++) {
        const layout = layoutOf(graph, columns, undefined, { depth, isTiered }, order);
        const tangle = costOf(order.lines, layout.cells) / Math.max(1, order.lines.length);
        candidates.push({
          columns,
          layout,
          score: zoomToFit({ layout, columns }, size) / (1 + tangleWeight * tangle),
        });
      }
  return candidates.reduce((best, next) => (next.score > minGain * best.score ? next : best));
}
