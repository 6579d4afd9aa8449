import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Fabric, Item } from "../fabric.ts";
import { withPeers } from "../map/filter.ts";
import { foldCards } from "../map/fold.ts";
import { type Card, type Graph, graphOf, itemsOn } from "../map/graph.ts";
import { type Layout, layoutOf } from "../map/layout.ts";
import type { Settings } from "./settings.ts";

/** What decides about the cards and their places. */
interface Wanted {
  readonly fabric: Fabric;
  readonly settings: Settings;
  readonly matches: ReadonlySet<string> | undefined;
  /** The ids of items that neither a filter nor a fold may hide. */
  readonly pinned: readonly string[];
  readonly columns: number;
}

/** Returns what to draw, and where. Each view remembers its places, so they come back after a search. */
export function useArrangement({ fabric, settings, matches, pinned, columns }: Wanted): {
  readonly graph: Graph;
  readonly layout: Layout;
} {
  const { groupBy, unfolded, search, scope, arrangement } = settings;
  const whole = useMemo(() => new Map<string, Layout>(), [arrangement]);
  const filtered = useMemo(() => new Map<string, Layout>(), [arrangement, search, scope]);
  const layouts = matches === undefined ? whole : filtered;
  // The rest of a group needs room where the group is, so unfolding it arranges the map anew.
  const key = [groupBy, columns, ...[...unfolded].filter((id) => !id.startsWith("service:"))].join(" ");
  const before = layouts.get(key);

  // A search also shows whom the matches talk to.
  const only =
    matches && new Set([...(search.trim() === "" ? matches : withPeers(fabric, matches)), ...pinned]);
  // By node, a chosen service would come out of the fold of every node.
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

/** Returns the inner width of an element in px, and renders again when it changes. */
export function useWidth(element: { readonly current: HTMLElement | null }): number {
  const [width, setWidth] = useState(window.innerWidth);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setWidth(element.current?.clientWidth ?? 0));
    if (element.current !== null) observer.observe(element.current);
    return () => observer.disconnect();
  }, [element]);
  return width;
}
