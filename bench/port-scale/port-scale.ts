import type { PortScaleFigure } from "./publishing.ts";

export const portScalePart = "port-scale";

export function portScaleTable(figures: readonly PortScaleFigure[]): readonly string[] {
  return figures.map(
    ({ what, unit, figure }) => `${what.padEnd(62)}${figure.toFixed(1).padStart(11)} ${unit}`,
  );
}
