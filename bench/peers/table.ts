import type { Comparison } from "./compare.ts";
import { advantage, type ComparisonRow, type Contestant, contestants } from "./row.ts";

const width = 11;

/** Formats the medians as a table, showing weft's speedup next to each other implementation. */
export function comparisonTable({ versions, rows }: Comparison): readonly string[] {
  const names = Object.entries(versions).map(([name, version]) => `${name} ${version}`);
  const columns = contestants.filter((who) => rows.some(({ median }) => who in median));
  const head = columns.map((who) => who.padStart(width) + (who === "weft" ? "" : "speedup".padStart(width)));
  return [
    `medians of interleaved rounds: ${names.join(", ")}`,
    "",
    `${"".padEnd(54)}${"".padEnd(width)}${head.join("")}`,
    ...rows.map((row) => line(row, columns)),
  ];
}

function line(row: ComparisonRow, columns: readonly Contestant[]): string {
  const figures = columns.map((who) => {
    const value = row.median[who];
    const text = value === undefined ? "" : value.toFixed(2);
    return text.padStart(width) + (who === "weft" ? "" : times(advantage(row, who)));
  });
  return [row.work.padEnd(54), row.unit.padEnd(width), ...figures].join("");
}

function times(factor: number | undefined): string {
  return (factor === undefined ? "" : `${factor.toFixed(factor < 10 ? 2 : 0)} x`).padStart(width);
}
