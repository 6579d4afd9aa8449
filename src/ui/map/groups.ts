import { type Item, itemId, outsideClients } from "../fabric.ts";

/** A network, a set of networks, or a node. Nodes and outsiders have groups of their own. */
export interface Group {
  readonly id: string;
  readonly kind: "nodes" | "clients" | "network" | "node" | "servers";
  readonly title: string;
  /** The ids of the networks or of the node. */
  readonly items: readonly string[];
}

/** Returns the function that tells an item's group. After `most` groups of networks, the remaining networks share a group. */
export function grouping(
  items: ReadonlyMap<string, Item>,
  by: "network" | "node",
  most: number,
): (item: Item) => Group {
  const hasSeveralNodes = [...items.values()].filter(({ kind }) => kind === "node").length > 1;
  const told = new Set<string>();
  return (item) => {
    const group = groupFor(item, by, items, hasSeveralNodes);
    if (group.kind !== "network") return group;
    if (told.size < most) told.add(group.id);
    return told.has(group.id)
      ? group
      : { id: "further", kind: "network", title: "on further networks", items: [] };
  };
}

/** By network, the members of several networks form a group of their own. So each has one card. */
function groupFor(
  item: Item,
  by: "network" | "node",
  items: ReadonlyMap<string, Item>,
  hasSeveralNodes: boolean,
): Group {
  const special = (kind: Group["kind"], title: string) => ({ id: kind, kind, title, items: [] });
  if (item.kind === "external")
    return item.id === outsideClients ? special("clients", "from outside") : special("servers", "to outside");
  if (by === "node") {
    if (item.node === undefined) return special("node", "on no known node");
    const id = itemId("node", item.node);
    return { id, kind: "node", title: item.node, items: [id] };
  }
  if (item.kind === "node") return special("nodes", hasSeveralNodes ? "nodes" : "this host");
  const ids = item.kind === "network" ? [item.id] : item.networks.toSorted();
  if (ids.length === 0) return special("network", "on no network");
  const titles = ids.map((id) => {
    const { name = id.slice(itemId("network", "").length), node } = items.get(id) ?? {};
    return node !== undefined && hasSeveralNodes ? `${name} on ${node}` : name;
  });
  return { id: ids.join("+"), kind: "network", title: titles.join(" + "), items: ids };
}
