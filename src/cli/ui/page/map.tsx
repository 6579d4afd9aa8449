import type { RenderableProps } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Size, zoomRange, zoomToFit } from "../map/fit.ts";
import { mainLines } from "../map/fold.ts";
import { type Card, itemsOn } from "../map/graph.ts";
import { Grid } from "../map/grid.ts";
import { routesOf } from "../map/routes.ts";
import { itemsAt, tracePathOf } from "../map/trace-path.ts";
import type { Item, Snapshot } from "../snapshot.ts";
import { useArrangement, useSize } from "./arrangement.ts";
import { CardButton, Frames, traceMarkOf } from "./cards.tsx";
import { focusByArrow } from "./keyboard.ts";
import { Legend, Lines, PortLabels } from "./lines.tsx";
import type { Choose, Settings } from "./settings.ts";
import type { Tracer } from "./tracer.ts";
import { ZoomControls } from "./zoom.tsx";

interface MapProps {
  readonly snapshot: Snapshot;
  readonly settings: Settings;
  /** IDs of the items that match the filter, or undefined if there is no filter. */
  readonly matches: ReadonlySet<string> | undefined;
  readonly tracer: Tracer;
  readonly isTableOpen: boolean;
  readonly onChoose: Choose;
  readonly onUnfold: (group: string) => void;
}

/** The network map. Cards are native buttons, so they work with keyboards, screen readers and zoom. */
export function NetworkMap({
  snapshot,
  settings,
  matches,
  tracer,
  isTableOpen,
  onChoose,
  onUnfold,
}: MapProps) {
  const view = useRef<HTMLElement>(null);
  const size = useSize(view);
  const chosen = [...settings.selected, ...tracer.chosen];
  const pinned = [...chosen, ...tracer.hops.flatMap(itemsAt)];
  const { graph, layout, columns } = useArrangement({ snapshot, settings, matches, pinned, size });
  const fitted = Math.max(zoomRange.min, zoomToFit({ layout, columns }, size));
  const [wantedZoom, setZoom] = useState<number | "fit">("fit");
  const zoom = Math.min(zoomRange.max, Math.max(zoomRange.min, wantedZoom === "fit" ? fitted : wantedZoom));
  // If the map's height limits the zoom, its cards get wider to use the window's width.
  const fittedWidth = useRef(0);
  if (wantedZoom === "fit" || fittedWidth.current === 0)
    fittedWidth.current = Math.floor(size.width / fitted);
  const grid = new Grid(fittedWidth.current, columns);
  const isChosen = ({ id, service = "" }: Item) => chosen.includes(id) || chosen.includes(service);
  const selected = new Set(graph.cards.filter((card) => itemsOn(card).some(isChosen)).map(({ id }) => id));
  // For a successful probe, omit the return path so that the highlight ends at the target.
  const path = tracePathOf(
    tracer.hops.filter(({ Direction }) => Direction === "forward" || !tracer.result?.Reachable),
    graph,
  );
  const lines = mainLines(graph.lines, selected);
  const routes = routesOf([...lines, ...path.lines], layout, grid);
  const drawing = {
    routes,
    graph,
    selected,
    isTracing: path.last !== undefined,
    onRepeat: tracer.repeat,
    onChoose,
  };

  useEffect(() => setZoom("fit"), [settings.groupBy, settings.arrangement]);
  // Fitting the map above a table would make its text too small, so it keeps its zoom and scrolls instead.
  useLayoutEffect(() => setZoom(isTableOpen && graph.cards.length > 0 ? zoom : "fit"), [isTableOpen]);

  // Roving tabindex: the map is a single tab stop, and arrow keys move within it.
  const [focused, setFocused] = useState("");
  const tabStop = layout.cells.has(focused) ? focused : graph.cards[0]?.id;
  useEffect(() => scrollToSelection(view.current), [chosen.join(), path.last, settings.groupBy, wantedZoom]);

  return (
    <div class="map">
      <section aria-label="Map" ref={view} onKeyDown={focusByArrow}>
        <Sheet width={grid.width} height={grid.height(layout)} zoom={zoom}>
          <Frames graph={graph} layout={layout} grid={grid} onChoose={onChoose} />
          <Lines {...drawing} />
          {graph.cards.map((card) => (
            <CardButton
              key={card.id}
              card={card}
              groupTitle={graph.groups.find(({ id }) => id === card.group)?.title}
              box={grid.card(layout.cells.get(card.id) ?? { column: 0, row: 0 })}
              isSelected={selected.has(card.id)}
              isPeer={matches !== undefined && !itemsOn(card).some(({ id }) => matches.has(id))}
              isTabStop={card.id === tabStop}
              traceMark={traceMarkOf(card, path, tracer.result)}
              onFocus={() => setFocused(card.id)}
              onClick={() =>
                card.item === undefined
                  ? onUnfold(card.group)
                  : onChoose(clickedItemId(card, settings, tracer))
              }
            />
          ))}
          <PortLabels {...drawing} />
        </Sheet>
        <Hint snapshot={snapshot} hasNoMatch={matches !== undefined && graph.groups.length === 0} />
      </section>
      <footer>
        <Legend drawn={lines.length} all={graph.lines.length} />
        <ZoomControls zoom={zoom} onZoom={setZoom} />
      </footer>
    </div>
  );
}

/** Scales its children. A transform doesn't affect layout, so the outer element sets the scrollable area. */
function Sheet({ width, height, zoom, children }: RenderableProps<Size & { readonly zoom: number }>) {
  const sizeAt = (scale: number) => ({ width: `${width * scale}px`, height: `${height * scale}px` });
  return (
    <div class={zoom < zoomRange.detailed ? "sheet distant" : "sheet"} style={sizeAt(zoom)}>
      <div style={{ ...sizeAt(1), transform: `scale(${zoom})`, transformOrigin: "0 0" }}>{children}</div>
    </div>
  );
}

/** Returns the ID of the clicked item. For a trace in the "By node" view, this is the card's running task. */
function clickedItemId({ item, members }: Card, { groupBy }: Settings, { isOpen }: Tracer): string {
  const task = isOpen && groupBy === "node" ? members.find(({ isWaiting }) => !isWaiting) : undefined;
  return (task ?? item)?.id ?? "";
}

function scrollToSelection(view: HTMLElement | null): void {
  const card = [".card.last", ".card[aria-pressed=true]:focus", ".card[aria-pressed=true]"]
    .map((selector) => view?.querySelector(selector))
    .find(Boolean);
  card?.scrollIntoView({ block: "nearest" });
}

function Hint({
  snapshot: { host, outage, items },
  hasNoMatch,
}: {
  readonly snapshot: Snapshot;
  readonly hasNoMatch: boolean;
}) {
  if (host === "") return <p class="hint">{outage === "" && "Connecting to the daemon…"}</p>;
  if (hasNoMatch) return <p class="hint">No matches. Try a different search or filter.</p>;
  if (items.some(({ kind }) => kind === "container" || kind === "service")) return null;
  return (
    <div class="hint">
      <h2>No containers running yet</h2>
      <p>Start a server and a client on {host}. They will appear here immediately.</p>
      <pre>weft network create app</pre>
      <pre>weft run -d --name web --network app nginx</pre>
      <pre>weft run -d --name client --network app busybox watch wget -qO- web</pre>
      <p>
        To use Docker or Podman containers, run <code>weft engine add docker</code> or{" "}
        <code>weft engine add podman</code> first. Without internet access (in a lab, for example), use{" "}
        <code>--rootfs /</code> to run a binary from the host.
      </p>
    </div>
  );
}
