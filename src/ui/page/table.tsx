import type { ComponentChild } from "preact";
import { useState } from "preact/hooks";

interface TableProps<T> {
  readonly header: readonly string[];
  readonly items: readonly T[];
  /** Keeps the focus in its row while other rows come and go. Default: the row's number. */
  readonly keyOf?: (item: T) => string;
  readonly cellsOf: (item: T) => readonly ComponentChild[];
  readonly whenEmpty: string;
}

/** The page renders each second, so a long table comes in parts of so many rows. */
const rowsAtOnce = 100;

/** A table with one row for each item. */
export function Table<T>({ header, items, keyOf, cellsOf, whenEmpty }: TableProps<T>) {
  const [rows, setRows] = useState(rowsAtOnce);
  if (items.length === 0) return <p class="quiet">{whenEmpty}</p>;
  return (
    <>
      <table>
        <thead>
          <tr>
            {header.map((title) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {items.slice(0, rows).map((item, row) => (
            <tr key={keyOf?.(item) ?? row}>
              {cellsOf(item).map((cell, column) => (
                <td key={header[column]} data-title={header[column]}>
                  {cell}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {items.length > rows && (
        <p>
          <button type="button" onClick={() => setRows(rows + rowsAtOnce)}>
            Show more of {items.length}
          </button>
        </p>
      )}
    </>
  );
}
