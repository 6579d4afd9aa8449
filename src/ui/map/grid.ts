import type { Cell, Frame, Layout } from "./layout.ts";

/** A rectangle of the map, in px. */
export interface Box {
  readonly left: number;
  readonly top: number;
  readonly width: number;
  readonly height: number;
}

/** All in px. A gutter lies between two columns of cards, and above each row. The lines run there. */
const sizes = {
  leastColumn: 250,
  largestColumn: 340,
  card: 72,
  columnGutter: 64,
  rowGutter: 22,
  title: 31,
  padding: 9,
  margin: 20,
} as const;

/** Returns how many columns fit into so many px. */
export function columnsIn(width: number): number {
  return Math.max(1, Math.floor((width - 2 * sizes.margin) / sizes.leastColumn));
}

/** Turns the cells of a layout into px. The map is as wide as its window, and grows downwards. */
export class Grid {
  readonly #columnWidth: number;

  constructor(width: number) {
    this.#columnWidth = Math.min(
      sizes.largestColumn,
      Math.floor((width - 2 * sizes.margin) / columnsIn(width)),
    );
  }

  /** Returns the middle of the gutter on the left of a column. */
  x(column: number): number {
    return sizes.margin + column * this.#columnWidth;
  }

  /** Returns the middle of the gutter above a row. */
  y(row: number): number {
    return sizes.rowGutter / 2 + row * (sizes.rowGutter + sizes.title + sizes.card + sizes.padding);
  }

  card({ column, row }: Cell): Box {
    return {
      left: this.x(column) + sizes.columnGutter / 2,
      top: this.y(row) + sizes.rowGutter / 2 + sizes.title,
      width: this.#columnWidth - sizes.columnGutter,
      height: sizes.card,
    };
  }

  frame(frame: Frame): Box {
    const first = this.card(frame);
    const last = this.card({ column: frame.column + frame.columns - 1, row: frame.row + frame.rows - 1 });
    const [left, top] = [first.left - sizes.padding, first.top - sizes.title];
    return {
      left,
      top,
      width: last.left + last.width + sizes.padding - left,
      height: last.top + last.height + sizes.padding - top,
    };
  }

  height({ frames }: Layout): number {
    return this.y(Math.max(0, ...frames.map(({ row, rows }) => row + rows))) + sizes.rowGutter / 2;
  }
}
