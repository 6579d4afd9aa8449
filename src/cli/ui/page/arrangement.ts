import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { withPeers } from "../map/filter.ts";
import { type Arrangement, arrangeToFit, rearrange, type Size } from "../map/fit.ts";
import { foldCards } from "../map/fold.ts";
import { type Card, type Graph, graphOf, itemsOn } from "../map/graph.ts";
import { columnsIn } from "../map/grid.ts";
import type { Item, Snapshot } from "../snapshot.ts";
import type { Settings } from "./settings.ts";

/** The inputs that determine which cards are shown and where. */
interface LayoutInput {
  readonly snapshot: Snapshot;
  readonly settings: Settings;
  readonly matches: ReadonlySet<string> | undefined;
  /** IDs of items that stay visible regardless of filtering or collapsing. */
  readonly pinned: readonly string[];
  readonly size: Size;
}

/** Computes the graph and layout. Layouts are cached per view, so clearing a search restores them. */
export function useArrangement({ snapshot, settings, matches, pinned, size }: LayoutInput): Arrangement & {
  readonly graph: Graph;
} {
  const { groupBy, unfolded, search, scope, arrangement } = settings;
  const unfiltered = useMemo(() => new Map<string, Arrangement>(), [arrangement]);
  const filtered = useMemo(() => new Map<string, Arrangement>(), [arrangement, search, scope]);
  const layouts = matches === undefined ? unfiltered : filtered;
  // The nodes can be slow to list their containers. Fit the map again when the lists arrive.
  const hasContainers = snapshot.items.some(({ engine }) => engine !== undefined);
  const traffic = useInitialTraffic(snapshot, pinned.length > 0);
  // Expanding a group needs space next to its existing cards, so it triggers a new layout.
  const unfoldedGroups = [...unfolded].filter((id) => !id.startsWith("service:"));
  const key = [groupBy, columnsIn(size.width), hasContainers, traffic, ...unfoldedGroups].join(" ");
  const before = layouts.get(key);

  // Search results also include the peers that the matches communicate with.
  const only =
    matches && new Set([...(search.trim() === "" ? matches : withPeers(snapshot, matches)), ...pinned]);
  // Don't pin a service when grouping by node, since that would reveal it in every node's collapsed group.
  const isPinned = ({ id, kind }: Item) => pinned.includes(id) && (kind !== "service" || groupBy !== "node");
  const mustStay = (card: Card) =>
    unfolded.has(card.group) || before?.layout.cells.has(card.id) === true || itemsOn(card).some(isPinned);
  const isMatch = (card: Card) => itemsOn(card).some(({ id }) => matches?.has(id));
  const fold = (cards: readonly Card[]) =>
    foldCards([...cards.filter(isMatch), ...cards.filter((card) => !isMatch(card))], mustStay);
  const graph = graphOf(snapshot, { groupBy, unfolded, only, fold });
  const arranged = before === undefined ? arrangeToFit(graph, size) : rearrange(graph, before, size);
  if (graph.cards.length > 0) layouts.set(key, arranged);
  return { graph, ...arranged };
}

/** How long after the page loads new connections still rearrange the map. */
const settleMs = 10_000;

/**
 * Returns a key for the connections seen since the page loaded, which stops changing after `settleMs` or once
 * something is selected. Flows trickle in at first, and the layout must not depend on which came first.
 */
function useInitialTraffic({ traffic }: Snapshot, hasSelection: boolean): string {
  const initial = useRef({ key: "", isSettled: false }).current;
  initial.isSettled ||= hasSelection || performance.now() > settleMs;
  if (!initial.isSettled)
    initial.key = traffic
      .map(({ from, to }) => `${from} ${to}`)
      .sort()
      .join();
  return initial.key;
}

/** Tracks an element's inner size in pixels, re-rendering when it changes. */
export function useSize(element: { readonly current: HTMLElement | null }): Size {
  const [size, setSize] = useState<Size>({ width: window.innerWidth, height: window.innerHeight });
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => entry && setSize(entry.contentRect));
    if (element.current !== null) observer.observe(element.current);
    return () => observer.disconnect();
  }, [element]);
  return size;
}
