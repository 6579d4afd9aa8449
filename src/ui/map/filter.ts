import { type Fabric, type Item, itemId } from "../fabric.ts";

/** What the user looks for. */
export interface Filter {
  /** Words that an item has to have in its name, its addresses or its details. */
  readonly search: string;
  /** Empty, `problems`, `denied`, `engine:NAME`, or the id of a network or a node. */
  readonly scope: string;
}

/** Returns the ids of the items that pass, with the tasks of a service that passes. Undefined if the filter is empty. */
export function matchesOf(
  { items, problems, traffic }: Fabric,
  { search, scope }: Filter,
): ReadonlySet<string> | undefined {
  const words = search.toLowerCase().match(/\S+/g) ?? [];
  if (words.length === 0 && scope === "") return undefined;
  const named = new Set([
    scope,
    ...(scope === "problems" ? problems.flatMap(({ about }) => about) : []),
    ...(scope === "denied"
      ? traffic.flatMap(({ from, to, verdict }) => (verdict === "allowed" ? [] : [from, to]))
      : []),
  ]);
  const isInScope = ({ id, node = "", engine, networks }: Item) =>
    named.has(id) || ["", itemId("node", node), `engine:${engine}`, ...networks].includes(scope);
  const hasWords = ({ name, traceTo, state, engine, addresses, networks, details }: Item) => {
    const ofNetworks = networks.map((id) => id.replace(/^network:|@.*/g, ""));
    const text = [
      name,
      traceTo,
      state,
      engine,
      ...addresses,
      ...ofNetworks,
      ...details.map(([, detail]) => detail),
    ]
      .join("\n")
      .toLowerCase();
    return words.every((word) => text.includes(word));
  };
  const found = new Set(items.filter((item) => isInScope(item) && hasWords(item)).map(({ id }) => id));
  return new Set([...found, ...items.filter(({ service = "" }) => found.has(service)).map(({ id }) => id)]);
}

/** Returns `ids` together with the ids of their clients and servers. */
export function withPeers({ traffic }: Fabric, ids: ReadonlySet<string>): ReadonlySet<string> {
  return new Set([
    ...ids,
    ...traffic.flatMap(({ from, to }) => (ids.has(from) || ids.has(to) ? [from, to] : [])),
  ]);
}

/** Returns the containers of a service, a network or a node. */
export function membersOf({ items }: Fabric, { id }: Item): readonly Item[] {
  return items.filter(
    ({ kind, service, networks, node = "" }) =>
      kind === "container" && [service, itemId("node", node), ...networks].includes(id),
  );
}
