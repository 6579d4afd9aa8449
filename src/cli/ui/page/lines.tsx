import { byteSizeText } from "../../../core/index.ts";
import { widthOf } from "../map/fold.ts";
import { type Graph, type Line, lineId } from "../map/graph.ts";
import { type LineRoute, type Point, pathOf } from "../map/routes.ts";

interface LinesProps {
  readonly routes: readonly LineRoute[];
  readonly graph: Graph;
  /** IDs of the selected cards. If there are any, unrelated lines are dimmed. */
  readonly selected: ReadonlySet<string>;
  readonly isTracing: boolean;
}

/** The map's connection lines. Hidden from screen readers, since the tables have the same data. */
export function Lines({ routes, graph, selected, isTracing }: LinesProps) {
  const titles = new Map(graph.cards.map(({ id, title }) => [id, title]));
  const isInFront = ({ from, to, kind }: Line) =>
    isTracing ? kind === "trace" : selected.size === 0 || selected.has(from) || selected.has(to);
  const problemsLast = routes.toSorted(
    (a, b) => Number(a.line.kind !== "allowed") - Number(b.line.kind !== "allowed"),
  );
  return (
    <svg class="lines" aria-hidden="true">
      {problemsLast.map(({ line, points }) => (
        <g key={lineId(line)} class={`line ${line.kind} ${isInFront(line) ? "" : "faded"}`}>
          <title>
            {[
              `${titles.get(line.from)} → ${titles.get(line.to)}: ${line.label}`,
              line.kind,
              rateText(line.bytesPerSecond),
            ]
              .filter(Boolean)
              .join(", ")}
          </title>
          <Stroke kind={line.kind} width={widthOf(line)} points={points} />
        </g>
      ))}
    </svg>
  );
}

/** Formats a rate such as `1.5kB/s`. Returns an empty string for zero. */
export function rateText(bytesPerSecond: number): string {
  return bytesPerSecond === 0 ? "" : `${byteSizeText(bytesPerSecond)}/s`;
}

/** Length of the arrowhead and cross markers, in pixels. */
const tip = 10;

/** Draws one line, ending in a cross if the traffic is denied or lost, and an arrow otherwise. */
function Stroke({
  kind,
  width,
  points,
}: {
  readonly kind: Line["kind"];
  readonly width: number;
  readonly points: readonly Point[];
}) {
  const [[beforeX = 0, beforeY = 0] = [], [x = 0, y = 0] = []] = points.slice(-2);
  const [right, down] = [Math.sign(x - beforeX), Math.sign(y - beforeY)];
  const atEnd = `translate(${x} ${y}) rotate(${(Math.atan2(down, right) * 180) / Math.PI})`;
  const half = 4 + width / 2;
  return (
    <>
      <path
        class="stroke"
        d={pathOf(points.with(-1, [x - right * tip, y - down * tip]))}
        stroke-width={width}
      />
      {kind === "denied" || kind === "lost" ? (
        <path class="cross" transform={atEnd} d="M-3,-5l-10,10m0,-10l10,10" />
      ) : (
        <path class="arrow" transform={atEnd} d={`M0,0l${-tip},${-half}v${2 * half}z`} />
      )}
    </>
  );
}

const legendEntries = [
  ["allowed", "flow"],
  ["denied", "denied"],
  ["audited", "would be denied"],
  ["lost", "packet loss between nodes"],
] as const;

/** Legend for the line styles, with a notice if some lines are hidden. */
export function Legend({ drawn, all }: { readonly drawn: number; readonly all: number }) {
  return (
    <p class="legend">
      {legendEntries.map(([kind, text]) => (
        <span key={kind}>
          <svg class={`line ${kind}`} aria-hidden="true">
            <Stroke
              kind={kind}
              width={2}
              points={[
                [2, 7],
                [38, 7],
              ]}
            />
          </svg>
          {text}
        </span>
      ))}
      {drawn < all && (
        <strong>
          {drawn} of {all} connections shown. Select a card to see its connections.
        </strong>
      )}
    </p>
  );
}
