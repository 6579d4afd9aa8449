export interface DaemonFigure {
  readonly what: string;
  readonly unit: "ms" | "MB" | "kB" | "s" | "";
  readonly figure: number;
  /** The performance goal: `figure` should stay below this value. */
  readonly target?: number;
}

const [textWidth, width] = [80, 10];

export function daemonTable(figures: readonly DaemonFigure[]): readonly string[] {
  return figures.map(({ what, unit, figure, target }) => {
    const end = target === undefined ? "" : `  (target: below ${target}${figure < target ? "" : ", missed"})`;
    return `${what.padEnd(textWidth)}${figure.toFixed(1).padStart(width)} ${unit}${end}`.trimEnd();
  });
}
