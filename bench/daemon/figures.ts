/** One daemon or CLI measurement. */
export interface DaemonFigure {
  readonly what: string;
  readonly unit: "ms" | "MB" | "kB" | "s" | "";
  readonly figure: number;
  /** Target upper bound, if any. */
  readonly aim?: number;
}

const [textWidth, width] = [80, 10];

export function daemonTable(figures: readonly DaemonFigure[]): readonly string[] {
  return figures.map(({ what, unit, figure, aim }) => {
    const end = aim === undefined ? "" : `  (target: below ${aim}${figure < aim ? "" : ", missed"})`;
    return `${what.padEnd(textWidth)}${figure.toFixed(1).padStart(width)} ${unit}${end}`.trimEnd();
  });
}
