import { type Item, itemId, outsideClients } from "../snapshot.ts";

/** What cards can be grouped by. A Compose project counts as a stack. */
export const groupings = ["network", "stack", "node"] as const;
export type GroupBy = (typeof groupings)[number];

/** A labeled area of the map that holds related cards, such as those on the same network or node. */
export interface Group {
  readonly id: string;
  readonly kind: "nodes" | "clients" | GroupBy | "servers";
  readonly title: string;
  /** IDs of the networks or node that the group represents. */
  readonly items: readonly string[];
}

/** Returns a function that maps items to groups. Networks or stacks beyond `max` are merged into one. */
export function grouping(items: ReadonlyMap<string, Item>, by: GroupBy, max: number): (item: Item) => Group {
  const hasSeveralNodes = [...items.values()].filter(({ kind }) => kind === "node").length > 1;
  const seen = new Set<string>();
  return (item) => {
    const group = groupFor(item, by, items, hasSeveralNodes);
    if (group.kind !== "network" && group.kind !== "stack") return group;
    if (seen.size < max) seen.add(group.id);
    return seen.has(group.id) ? group : { id: "further", kind: by, title: `other ${by}s`, items: [] };
  };
}

/** Returns an item's group. An item on several networks goes in a combined group, so it is drawn once. */
function groupFor(
  item: Item,
  by: GroupBy,
  items: ReadonlyMap<string, Item>,
  hasSeveralNodes: boolean,
): Group {
  const special = (kind: Group["kind"], title: string) => ({ id: kind, kind, title, items: [] });
  if (item.kind === "external")
    return item.id === outsideClients ? special("clients", "inbound") : special("servers", "outbound");
  if (by === "node") {
    // A worker sees its peers, but not where they run. Those have no state.
    const isUnscheduled = item.isWaiting || (item.kind === "service" && item.state !== "");
    if (item.node === undefined)
      return isUnscheduled
        ? { ...special("node", "not scheduled"), id: "unscheduled" }
        : special("node", "unknown node");
    const id = itemId("node", item.node);
    return { id, kind: "node", title: item.node, items: [id] };
  }
  if (item.kind === "node") return special("nodes", hasSeveralNodes ? "nodes" : "this host");
  if (by === "stack") {
    if (!item.stack) return special("stack", "no stack");
    return { id: `stack:${item.stack}`, kind: "stack", title: item.stack, items: [] };
  }
  const ids = item.kind === "network" ? [item.id] : item.networks.toSorted();
  if (ids.length === 0) return special("network", "no network");
  const titles = ids.map((id) => {
    const { name = id.slice(itemId("network", "").length), node } = items.get(id) ?? {};
    return node !== undefined && hasSeveralNodes ? `${name} on ${node}` : name;
  });
  return { id: ids.join("+"), kind: "network", title: titles.join(" + "), items: ids };
}
