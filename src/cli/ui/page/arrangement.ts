import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Fabric, Item } from "../fabric.ts";
import { withPeers } from "../map/filter.ts";
import { foldCards } from "../map/fold.ts";
import { type Card, type Graph, graphOf, itemsOn } from "../map/graph.ts";
import { type Layout, layoutOf } from "../map/layout.ts";
import type { Settings } from "./settings.ts";

/** The inputs that determine which cards are shown and where. */
interface LayoutInput {
  readonly fabric: Fabric;
  readonly settings: Settings;
  readonly matches: ReadonlySet<string> | undefined;
  /** IDs of items that stay visible regardless of filtering or collapsing. */
  readonly pinned: readonly string[];
  readonly columns: number;
}

/** Computes the graph and layout. Layouts are cached per view, so clearing a search restores them. */
export function useArrangement({ fabric, settings, matches, pinned, columns }: LayoutInput): {
  readonly graph: Graph;
  readonly layout: Layout;
} {
  const { groupBy, unfolded, search, scope, arrangement } = settings;
  const unfiltered = useMemo(() => new Map<string, Layout>(), [arrangement]);
  const filtered = useMemo(() => new Map<string, Layout>(), [arrangement, search, scope]);
  const layouts = matches === undefined ? unfiltered : filtered;
  // Expanding a group needs space next to its existing cards, so it triggers a new layout.
  const key = [groupBy, columns, ...[...unfolded].filter((id) => !id.startsWith("service:"))].join(" ");
  const before = layouts.get(key);

  // Search results also include the peers that the matches communicate with.
  const only =
    matches && new Set([...(search.trim() === "" ? matches : withPeers(fabric, matches)), ...pinned]);
  // Don't pin a service when grouping by node, since that would reveal it in every node's collapsed group.
  const isPinned = ({ id, kind }: Item) =>
    pinned.includes(id) && (kind !== "service" || groupBy === "network");
  const mustStay = (card: Card) =>
    unfolded.has(card.group) || before?.cells.has(card.id) === true || itemsOn(card).some(isPinned);
  const isMatch = (card: Card) => itemsOn(card).some(({ id }) => matches?.has(id));
  const fold = (cards: readonly Card[]) =>
    foldCards([...cards.filter(isMatch), ...cards.filter((card) => !isMatch(card))], mustStay);
  const graph = graphOf(fabric, { groupBy, unfolded, only, fold });
  const layout = layoutOf(graph, columns, before);
  layouts.set(key, layout);
  return { graph, layout };
}

/** Tracks an element's inner width in pixels, re-rendering when it changes. */
export function useWidth(element: { readonly current: HTMLElement | null }): number {
  const [width, setWidth] = useState(window.innerWidth);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setWidth(element.current?.clientWidth ?? 0));
    if (element.current !== null) observer.observe(element.current);
    return () => observer.disconnect();
  }, [element]);
  return width;
}
