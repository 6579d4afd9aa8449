import { byteSizeText } from "../../../core/index.ts";
import { widthOf } from "../map/fold.ts";
import { failureText, type Graph, type Line, lineId } from "../map/graph.ts";
import { type LineRoute, type Point, pathOf } from "../map/routes.ts";
import { isFailure } from "../snapshot.ts";
import type { Choose } from "./settings.ts";
import type { Tracer } from "./tracer.ts";

interface LinesProps {
  readonly routes: readonly LineRoute[];
  readonly graph: Graph;
  /** IDs of the selected cards. If there are any, unrelated lines are dimmed. */
  readonly selected: ReadonlySet<string>;
  readonly isTracing: boolean;
  readonly onRepeat: Tracer["repeat"];
  readonly onChoose: Choose;
}

/** The map's connection lines. Hidden from screen readers, since the tables have the same data. */
export function Lines(props: LinesProps) {
  const { routes, graph, onRepeat, onChoose } = props;
  const titles = new Map(graph.cards.map(({ id, title }) => [id, title]));
  const problemsLast = routes.toSorted(
    (a, b) => Number(a.line.kind !== "allowed") - Number(b.line.kind !== "allowed"),
  );
  return (
    <svg class="lines" aria-hidden="true">
      {problemsLast.map(({ line, points }) => (
        // biome-ignore lint/a11y/noStaticElementInteractions: the port label or the client's card is a button with the same action
        <g
          key={lineId(line)}
          class={`line ${classOf(line, props)}`}
          onClick={() => (line.failure ? onRepeat(line.failure) : line.denial && onChoose(line.denial.from))}
        >
          <title>
            {[
              `${titles.get(line.from)} → ${titles.get(line.to)}: ${line.label}`,
              line.denial?.reason || line.kind,
              rateText(line.bytesPerSecond),
            ]
              .filter(Boolean)
              .join(", ")}
          </title>
          {(line.failure ?? line.denial) && <path class="target" d={pathOf(points)} />}
          <Stroke kind={line.kind} width={widthOf(line)} points={points} />
        </g>
      ))}
    </svg>
  );
}

function classOf({ from, to, kind, failure }: Line, { selected, isTracing }: LinesProps): string {
  const isInFront = isTracing
    ? kind === "trace"
    : selected.size === 0 || selected.has(from) || selected.has(to);
  return [kind, failure && "failing", !isInFront && "faded", isInFront && selected.size > 0 && "selected"]
    .filter(Boolean)
    .join(" ");
}

/** The height of a port label in pixels, and the number of characters that fit between two cards. */
const portLabel = { height: 13, characters: 7 } as const;

/** Shows each line's ports at its server end. For a failing connection, that is a button that traces it. */
export function PortLabels(props: LinesProps) {
  const failuresFirst = props.routes
    .filter(({ line }) => line.kind !== "trace" && line.kind !== "lost")
    .sort((a, b) => Number(a.line.failure === undefined) - Number(b.line.failure === undefined));
  const taken: Point[] = [];
  return failuresFirst.map(({ line, points }) => {
    const { failure, label } = line;
    const { x, y, right, down } = endOf(points);
    if (taken.some(([left, top]) => left === x && Math.abs(top - y) < portLabel.height)) return null;
    taken.push([x, y]);
    const side = right === 0 ? (down > 0 ? "above" : "below") : right > 0 ? "before" : "after";
    const look = {
      class: `port-label ${side} ${classOf(line, props)}`,
      style: { left: `${x}px`, top: `${y}px` },
    };
    const text = abbreviated(label.replaceAll("/tcp", "").split(", "), portLabel.characters);
    if (failure === undefined)
      return (
        <span key={lineId(line)} {...look} aria-hidden="true">
          {text}
        </span>
      );
    const action = `Trace ${failureText(failure)}`;
    return (
      <button
        key={lineId(line)}
        type="button"
        {...look}
        title={action}
        aria-label={action}
        onClick={() => props.onRepeat(failure)}
      >
        {text}
      </button>
    );
  });
}

/** Joins a list, or returns only its first entry if the result would be longer than `length`. */
export function abbreviated(list: readonly string[], length: number): string {
  return list.length === 1 || list.join(", ").length <= length ? list.join(", ") : `${list[0]}, …`;
}

/** Returns a line's last point, and the direction (-1, 0 or 1 on each axis) in which the line arrives. */
function endOf(points: readonly Point[]) {
  const [[beforeX = 0, beforeY = 0] = [], [x = 0, y = 0] = []] = points.slice(-2);
  return { x, y, right: Math.sign(x - beforeX), down: Math.sign(y - beforeY) };
}

/** Formats a rate such as `1.5kB/s`. Returns an empty string for zero. */
export function rateText(bytesPerSecond: number): string {
  return bytesPerSecond === 0 ? "" : `${byteSizeText(bytesPerSecond)}/s`;
}

/** Length of the arrowhead and cross markers, in pixels. */
const tip = 10;

/** Draws one line, ending in a cross if the traffic is denied, failing or lost, and an arrow otherwise. */
function Stroke({
  kind,
  width,
  points,
}: {
  readonly kind: Line["kind"];
  readonly width: number;
  readonly points: readonly Point[];
}) {
  const { x, y, right, down } = endOf(points);
  const atEnd = `translate(${x} ${y}) rotate(${(Math.atan2(down, right) * 180) / Math.PI})`;
  const half = 4 + width / 2;
  return (
    <>
      <path
        class="stroke"
        d={pathOf(points.with(-1, [x - right * tip, y - down * tip]))}
        stroke-width={width}
      />
      {kind === "denied" || kind === "lost" || isFailure(kind) ? (
        <path class="cross" transform={atEnd} d="M-3,-5l-10,10m0,-10l10,10" />
      ) : (
        <path class="arrow" transform={atEnd} d={`M0,0l${-tip},${-half}v${2 * half}z`} />
      )}
    </>
  );
}

const legendEntries = [
  ["allowed", "flow"],
  ["refused", "failing (click to trace)"],
  ["denied", "denied"],
  ["audited", "would be denied"],
  ["lost", "packet loss"],
] as const;

/** Legend for the line styles, with a notice if some lines are hidden. */
export function Legend({ drawn, all }: { readonly drawn: number; readonly all: number }) {
  return (
    <p class="legend">
      {legendEntries.map(([kind, text]) => (
        <span key={kind}>
          <svg class={`line ${isFailure(kind) ? "failing" : kind}`} aria-hidden="true">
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
