// Leads the lines through the gutters of the grid, so that none crosses a card.

import { groupBy } from "../../core/index.ts";
import type { Line } from "./graph.ts";
import type { Grid } from "./grid.ts";
import { type Cell, hasCell, type Layout } from "./layout.ts";

/** In px. */
export type Point = readonly [x: number, y: number];

/** A line with its corners. It begins and ends at the edge of a card. */
export interface Route {
  readonly line: Line;
  readonly points: readonly Point[];
}

/** Where a line leaves a gutter for a card. */
interface End {
  readonly cell: Cell;
  /** The column on whose left the gutter is. */
  readonly gutter: number;
  /** The row of the line's other end. */
  readonly otherRow: number;
}

/** A line with the cells of its cards. */
interface Span {
  readonly line: Line;
  readonly from: Cell;
  readonly to: Cell;
}

/** The distances of a gutter's tracks from its middle, in px. */
const tracks = { column: [0, -8, 8, -16, 16], row: [0, -7, 7] } as const;

/** Returns the way of each line whose cards have cells. */
export function routesOf(lines: readonly Line[], { cells, frames }: Layout, grid: Grid): readonly Route[] {
  const spans = lines.flatMap((line) => {
    const [from, to] = [cells.get(line.from), cells.get(line.to)];
    return from === undefined || to === undefined ? [] : { line, from, to };
  });
  // Between two frames, a title would be in the way.
  const isStacked = ({ from, to }: Span) =>
    from.column === to.column &&
    Math.abs(from.row - to.row) === 1 &&
    frames.some((frame) => hasCell(frame, from) && hasCell(frame, to));
  return [
    ...uprightRoutes(spans.filter(isStacked), grid),
    ...gutterRoutes(
      spans.filter((span) => !isStacked(span)),
      grid,
    ),
  ];
}

/** Connects cards of which one lies directly below the other. */
function uprightRoutes(spans: readonly Span[], grid: Grid): readonly Route[] {
  const pairs = groupBy(spans, ({ from, to }) => `${from.column} ${Math.min(from.row, to.row)}`);
  return [...pairs.values()].flatMap((pair) =>
    pair.map(({ line, from, to }, at): Route => {
      const [start, end] = [grid.card(from), grid.card(to)];
      const x = Math.round(start.left + (start.width * (at + 1)) / (pair.length + 1));
      const [firstY, lastY] =
        from.row < to.row ? [start.top + start.height, end.top] : [start.top, end.top + end.height];
      return {
        line,
        points: [
          [x, firstY],
          [x, lastY],
        ],
      };
    }),
  );
}

function gutterRoutes(spans: readonly Span[], grid: Grid): readonly Route[] {
  const ways = spans.map(({ line, from, to }) => {
    const isStraight = from.row === to.row && Math.abs(from.column - to.column) === 1;
    return { line, start: endAt(from, to), end: endAt(to, from), isStraight };
  });
  const yOf = spreadEnds(
    ways.flatMap(({ start, end, isStraight }) => (isStraight ? [start] : [start, end])),
    grid,
  );
  const xOf = ({ cell, gutter }: End) =>
    grid.card(cell).left + (gutter === cell.column ? 0 : grid.card(cell).width);
  const track = trackChooser();
  const along = (gutter: number, fromY: number, toY: number): readonly Point[] => {
    const x = grid.x(gutter) + track("column", gutter, fromY, toY);
    return [
      [x, fromY],
      [x, toY],
    ];
  };
  return ways.map(({ line, start, end, isStraight }): Route => {
    const first: Point = [xOf(start), yOf(start)];
    const last: Point = [xOf(end), yOf(isStraight ? start : end)];
    if (isStraight) return { line, points: [first, last] };
    if (start.gutter === end.gutter)
      return { line, points: [first, ...along(start.gutter, first[1], last[1]), last] };
    const row = end.cell.row + Number(start.cell.row >= end.cell.row);
    const y = grid.y(row) + track("row", row, start.gutter, end.gutter);
    return {
      line,
      points: [first, ...along(start.gutter, first[1], y), ...along(end.gutter, y, last[1]), last],
    };
  });
}

/** Two cards face each other. Within a column both use their right side, but the first column has a free gutter on its left. */
function endAt(cell: Cell, other: Cell): End {
  const usesRight = cell.column === other.column ? cell.column > 0 : cell.column < other.column;
  return { cell, gutter: cell.column + Number(usesRight), otherRow: other.row };
}

/** Gives each end in a gutter its own height. Otherwise the lines of two neighbours would look like one line between them. */
function spreadEnds(ends: readonly End[], grid: Grid): (end: End) => number {
  const placeOf = ({ cell, gutter }: End) => `${gutter} ${cell.row}`;
  const places = groupBy(
    ends.toSorted((a, b) => a.otherRow - b.otherRow),
    placeOf,
  );
  return (end) => {
    const { top, height } = grid.card(end.cell);
    const all = places.get(placeOf(end)) ?? [end];
    return Math.round(top + (height * (all.indexOf(end) + 0.5)) / all.length);
  };
}

/** Returns a function that gives a stretch of a gutter the track on which the fewest earlier stretches lie beside it. */
function trackChooser(): (kind: keyof typeof tracks, gutter: number, from: number, to: number) => number {
  const stretches: {
    readonly gutter: string;
    readonly offset: number;
    readonly low: number;
    readonly high: number;
  }[] = [];
  return (kind, number, from, to) => {
    const [gutter, low, high] = [`${kind} ${number}`, Math.min(from, to), Math.max(from, to)];
    const beside = stretches.filter(
      (other) => other.gutter === gutter && other.low <= high && low <= other.high,
    );
    const load = (offset: number) => beside.filter((other) => other.offset === offset).length;
    const [offset = 0] = tracks[kind].toSorted((a, b) => load(a) - load(b));
    stretches.push({ gutter, offset, low, high });
    return offset;
  };
}

const cornerRadius = 10;

/** Returns a route as the data of an SVG path, with round corners. */
export function pathOf(points: readonly Point[]): string {
  const towards = ([x, y]: Point, [otherX, otherY]: Point) => {
    const step = (distance: number) => Math.sign(distance) * Math.min(cornerRadius, Math.abs(distance) / 2);
    return `${x + step(otherX - x)},${y + step(otherY - y)}`;
  };
  return points
    .map((point, at) => {
      const [before, after] = [points[at - 1], points[at + 1]];
      if (before === undefined) return `M${point}`;
      return after === undefined
        ? `L${point}`
        : `L${towards(point, before)}Q${point} ${towards(point, after)}`;
    })
    .join("");
}
