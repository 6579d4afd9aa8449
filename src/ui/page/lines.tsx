import { byteSizeText } from "../../core/index.ts";
import { widthOf } from "../map/fold.ts";
import { type Graph, type Line, lineId } from "../map/graph.ts";
import { type Point, pathOf, type Route } from "../map/routes.ts";

interface LinesProps {
  readonly routes: readonly Route[];
  readonly graph: Graph;
  /** The ids of cards. If there are some, the lines of all others fade. */
  readonly selected: ReadonlySet<string>;
  readonly isTracing: boolean;
}

/** The lines of the map. The tables tell the same to screen readers. */
export function Lines({ routes, graph, selected, isTracing }: LinesProps) {
  const titles = new Map(graph.cards.map(({ id, title }) => [id, title]));
  const isInFront = ({ from, to, kind }: Line) =>
    isTracing ? kind === "trace" : selected.size === 0 || selected.has(from) || selected.has(to);
  const faultsLast = routes.toSorted(
    (a, b) => Number(a.line.kind !== "allowed") - Number(b.line.kind !== "allowed"),
  );
  return (
    <svg class="lines" aria-hidden="true">
      {faultsLast.map(({ line, points }) => (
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

/** Returns a text such as `1.5kB/s`, and an empty one for no traffic. */
export function rateText(bytesPerSecond: number): string {
  return bytesPerSecond === 0 ? "" : `${byteSizeText(bytesPerSecond)}/s`;
}

/** The length of an arrow's head and of a cross, in px. */
const tip = 10;

/** What passes ends in an arrow, and what does not in a cross. */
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

const meanings = [
  ["allowed", "flow"],
  ["denied", "denied"],
  ["audited", "would be denied"],
  ["lost", "lost between nodes"],
] as const;

/** Explains the lines, and says if some are left out. */
export function Legend({ drawn, all }: { readonly drawn: number; readonly all: number }) {
  return (
    <p class="legend">
      {meanings.map(([kind, text]) => (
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
          {drawn} of {all} lines: choose a card to see its own
        </strong>
      )}
    </p>
  );
}
