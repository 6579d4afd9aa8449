import type { ComponentChild } from "preact";
import { useState } from "preact/hooks";

interface TableProps<T> {
  readonly header: readonly string[];
  readonly items: readonly T[];
  /** Stable row key, which preserves focus as rows are added and removed. Defaults to the index. */
  readonly keyOf?: (item: T) => string;
  readonly cellsOf: (item: T) => readonly ComponentChild[];
  readonly whenEmpty: string;
}

/** Long tables are paginated because the page re-renders every second. */
const pageSize = 100;

export function Table<T>({ header, items, keyOf, cellsOf, whenEmpty }: TableProps<T>) {
  const [rows, setRows] = useState(pageSize);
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
          <button type="button" onClick={() => setRows(rows + pageSize)}>
            Show more ({items.length} total)
          </button>
        </p>
      )}
    </>
  );
}
