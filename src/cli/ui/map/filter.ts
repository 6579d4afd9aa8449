import { groupBy } from "../../../core/index.ts";
import { type Item, itemId, type Snapshot } from "../snapshot.ts";

/** The user's search and scope filter. */
export interface Filter {
  /** Search terms, all of which must appear in an item's name, node, addresses, ports, labels or details. */
  readonly search: string;
  /** Empty, `problems`, `denied`, `engine:NAME`, or a network or node ID. */
  readonly scope: string;
}

/** Returns the IDs of matching items and of their tasks, or undefined if the filter is empty. */
export function matchesOf(
  { items, problems, traffic }: Snapshot,
  { search, scope }: Filter,
): ReadonlySet<string> | undefined {
  const words = search.toLowerCase().match(/\S+/g) ?? [];
  if (words.length === 0 && scope === "") return undefined;
  const named = new Set([
    scope,
    ...(scope === "problems" ? problems.flatMap(({ about }) => about) : []),
    ...(scope === "problems" ? traffic.flatMap(({ from, to, attempt }) => (attempt ? [from, to] : [])) : []),
    ...(scope === "problems" ? items.flatMap(({ id, isUnreachable }) => (isUnreachable ? id : [])) : []),
    ...(scope === "denied"
      ? traffic.flatMap(({ from, to, verdict }) =>
          verdict === "denied" || verdict === "audited" ? [from, to] : [],
        )
      : []),
  ]);
  const isInScope = ({ id, node = "", engine, networks }: Item) =>
    named.has(id) || ["", itemId("node", node), `engine:${engine}`, ...networks].includes(scope);
  const inbound = groupBy(traffic, ({ to }) => to);
  const hasWords = (item: Item) => {
    const { id, name, node, traceTo, state, engine, addresses, networks, details, labels } = item;
    const ofNetworks = networks.map((network) => network.replace(/^network:|@.*/g, ""));
    const text = [
      name,
      node,
      traceTo,
      state,
      engine,
      labels,
      ...addresses,
      ...ofNetworks,
      ...(inbound.get(id) ?? []).map(({ port }) => port),
      ...details.map(([, detail]) => detail),
    ]
      .join("\n")
      .toLowerCase();
    return words.every((word) => text.includes(word));
  };
  const found = new Set(items.filter((item) => isInScope(item) && hasWords(item)).map(({ id }) => id));
  return new Set([...found, ...items.filter(({ service = "" }) => found.has(service)).map(({ id }) => id)]);
}

/** Returns `ids` plus the IDs of all items that exchange traffic with them. */
export function withPeers({ traffic }: Snapshot, ids: ReadonlySet<string>): ReadonlySet<string> {
  return new Set([
    ...ids,
    ...traffic.flatMap(({ from, to }) => (ids.has(from) || ids.has(to) ? [from, to] : [])),
  ]);
}

/** Returns the containers of a service, a network or a node. */
export function membersOf({ items }: Snapshot, { id }: Item): readonly Item[] {
  return items.filter(
    ({ kind, service, networks, node = "" }) =>
      kind === "container" && [service, itemId("node", node), ...networks].includes(id),
  );
}
