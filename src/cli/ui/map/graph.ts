// The map's view model: groups of cards, and the lines that connect the cards.

import { groupBy } from "../../../core/index.ts";
import type { Item, Problem, Snapshot, Traffic } from "../snapshot.ts";
import { type Group, type GroupBy, grouping } from "./groups.ts";

/** A box on the map. */
export interface Card {
  readonly id: string;
  readonly group: string;
  /** Unset on the overflow card of a collapsed group. */
  readonly item?: Item;
  readonly title: string;
  readonly subtitle: string;
  /** The engines running the card's containers, such as `docker, weft`. */
  readonly engines: string;
  /** The items collapsed into the card, such as a service's tasks. */
  readonly members: readonly Item[];
  readonly problems: readonly Problem[];
  /** The connections that the card's containers keep failing to open. */
  readonly failures: readonly Traffic[];
}

/** An edge between two cards: aggregated traffic with one verdict, packet loss, or a trace hop. */
export interface Line {
  readonly from: string;
  readonly to: string;
  readonly kind: Traffic["verdict"] | "lost" | "trace";
  readonly label: string;
  readonly bytesPerSecond: number;
  /** Set for a failing connection. Each failing port has its own line. */
  readonly failure?: Traffic | undefined;
  /** Set if a policy denies the traffic, or would in audit mode: the first such flow. */
  readonly denial?: Traffic | undefined;
}

/** Everything drawn on the map. Groups and cards are sorted by name. */
export interface Graph {
  readonly groups: readonly Group[];
  readonly cards: readonly Card[];
  readonly lines: readonly Line[];
  /** Maps each item ID to the ID of the card that shows it. */
  readonly cardOf: ReadonlyMap<string, string>;
}

/** Display options for the map. */
export interface View {
  readonly groupBy: GroupBy;
  /** IDs of expanded services, whose tasks get their own cards. */
  readonly unfolded: ReadonlySet<string>;
  /** IDs of the items to draw. Default: all. */
  readonly only?: ReadonlySet<string> | undefined;
  /** Collapses cards to reduce the size of a large map. */
  readonly fold?: (cards: readonly Card[]) => readonly Card[];
}

/** Compares names in natural order, so `web.2` comes before `web.10`. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Maximum number of network or stack groups when collapsing is enabled. */
const maxFoldedGroups = 100;

/** Every host has these networks. They are drawn only when they are in use. */
const predefined = ["bridge", "host", "none", "ingress"];

/** Where an item is drawn. `owner` is the item itself or, for a collapsed task, its service. */
interface Placement {
  readonly item: Item;
  readonly owner: Item;
  readonly group: Group;
}

/** Builds the groups, cards and lines to draw for a snapshot. */
export function graphOf(snapshot: Snapshot, view: View): Graph {
  const items = new Map(snapshot.items.map((item) => [item.id, item]));
  const drawn = snapshot.items
    .filter(({ id }) => view.only?.has(id) ?? true)
    .sort((a, b) => Number(b.kind === "node") - Number(a.kind === "node") || byName(a.name, b.name));
  const isByNode = view.groupBy === "node";
  const maxGroups = view.fold === undefined ? Number.POSITIVE_INFINITY : maxFoldedGroups;
  const groupOf = grouping(items, view.groupBy, maxGroups);

  // When grouping by node, a service gets a card on each node that runs its tasks instead of a single card.
  const withTasks = new Set(drawn.map(({ service }) => service));
  const hasPlace = ({ kind, id }: Item) => kind !== "network" && (!isByNode || !withTasks.has(id));
  const places = drawn.filter(hasPlace).map((item): Placement => {
    const service = items.get(item.service ?? "");
    const owner = service === undefined || view.unfolded.has(service.id) ? item : service;
    return { item, owner, group: groupOf(isByNode ? item : (service ?? item)) };
  });

  const empty = view.groupBy === "network" ? unusedNetworks(drawn).map(groupOf) : [];
  const groups = new Map([...places.map(({ group }) => group), ...empty].map((one) => [one.id, one]));
  const all = cardsOf(places, snapshot, view);
  const cards = view.fold?.(all) ?? all;
  const cardOf = new Map<string, string>();
  for (const card of cards) for (const { id } of itemsOn(card).filter(hasPlace)) cardOf.set(id, card.id);
  return {
    groups: [...groups.values()].sort((a, b) => byName(a.title, b.title)),
    cards,
    lines: linesOf(snapshot, cardOf),
    cardOf,
  };
}

function unusedNetworks(items: readonly Item[]): readonly Item[] {
  const used = new Set(items.flatMap(({ networks }) => networks));
  return items.filter(
    ({ kind, id, name }) => kind === "network" && !used.has(id) && !predefined.includes(name),
  );
}

function cardsOf(places: readonly Placement[], snapshot: Snapshot, view: View): readonly Card[] {
  const withWaitingTasks = new Set(places.flatMap(({ item }) => (item.isWaiting ? item.service : [])));
  const byCard = groupBy(places, ({ group, owner }) => `${group.id} ${owner.id}`);
  return Array.from(byCard, ([id, same]): Card => {
    const [{ owner, group }] = same;
    const own = same.map(({ item }) => item);
    // If some of a service's tasks aren't running, show the service's problems only on the cards for those
    // tasks.
    const problems = problemsAbout(snapshot, withWaitingTasks.has(owner.id) ? own : [owner, ...own]);
    const failures = failuresOf(snapshot, own);
    return { id, group: group.id, problems, failures, ...contentOf(owner, own, view) };
  });
}

/** Returns a card's own item and the items collapsed into it. */
export function itemsOn({ item, members }: Card): readonly Item[] {
  return item === undefined ? members : [item, ...members];
}

/** Whether a card has a failing connection, or a finding more severe than a warning. */
export function isFailing({ problems: [worst], failures }: Card): boolean {
  return worst?.Level === "problem" || failures.length > 0;
}

/** Returns the failing connections of the given clients. Tasks that fail in the same way count once. */
export function failuresOf({ traffic }: Snapshot, clients: readonly Item[]): readonly Traffic[] {
  const workloads = new Map(clients.map(({ id, service }) => [id, service ?? id]));
  const same = groupBy(
    traffic.filter(({ from, attempt }) => attempt !== undefined && workloads.has(from)),
    ({ from, attempt, port, verdict }) => `${workloads.get(from)} ${attempt?.to} ${port} ${verdict}`,
  );
  return Array.from(same.values(), ([first]) => first).sort((a, b) => byName(failureText(a), failureText(b)));
}

/** Describes a failing connection, such as `web → db:5432 refused`. */
export function failureText(failure: Traffic): string {
  const { fromName, toName, attempt, verdict } = failure;
  const port = attempt?.port ? `:${attempt.port}` : "";
  return `${fromName} → ${isToLocalhost(failure) ? "localhost" : toName}${port} ${verdict}`;
}

export function isToLocalhost({ attempt }: Traffic): boolean {
  return attempt !== undefined && (attempt.to === "::1" || /^127[.\d]+$/.test(attempt.to));
}

/** Returns the problems affecting the given items. A waiting task inherits its service's problems. */
export function problemsAbout({ problems }: Snapshot, items: readonly Item[]): readonly Problem[] {
  const ids = new Set(items.flatMap(({ id, service, isWaiting }) => (isWaiting ? [id, service] : id)));
  return problems.filter(({ about }) => about.some((id) => ids.has(id)));
}

/** Builds the content of the card for `item`. `own` lists all items shown on the card. */
function contentOf(
  item: Item,
  own: readonly Item[],
  view: View,
): Omit<Card, "id" | "group" | "problems" | "failures"> {
  const members = own.filter((one) => one !== item);
  const running = members.filter(({ isWaiting }) => !isWaiting);
  const countsOwn = members.length > 0 && (view.groupBy === "node" || item.state === "");
  return {
    item,
    title: item.name,
    subtitle: countsOwn ? `${running.length}/${members.length} here` : item.state,
    engines: [...new Set(own.flatMap(({ engine }) => engine ?? []))].sort().join(", "),
    members,
  };
}

function linesOf({ items, traffic, problems }: Snapshot, cardOf: Graph["cardOf"]): readonly Line[] {
  // When grouping by node, a service has no card of its own, so a line to its VIP ends at one of its tasks.
  const dialedItem = (to: string) =>
    cardOf.has(to) ? to : (items.find(({ id, service }) => service === to && cardOf.has(id))?.id ?? to);
  const between = (client: string, server: string, line: Omit<Line, "from" | "to">): Line[] => {
    const [from, to] = [cardOf.get(client), cardOf.get(server)];
    return from === undefined || to === undefined ? [] : [{ from, to, ...line }];
  };
  const single = [
    ...problems.flatMap(({ isLoss, about: [one = "", other = ""], Found }) =>
      isLoss ? between(one, other, { kind: "lost", label: Found, bytesPerSecond: 0 }) : [],
    ),
    ...traffic.flatMap((row) => {
      const denial = row.verdict === "denied" || row.verdict === "audited" ? row : undefined;
      const line = { kind: row.verdict, label: row.port, bytesPerSecond: row.bytesPerSecond, denial };
      return row.attempt === undefined
        ? between(row.from, row.to, line)
        : between(row.from, dialedItem(row.to), { ...line, failure: row });
    }),
  ];
  return Array.from(groupBy(single, lineId).values(), (same) => {
    const labels = [...new Set(same.map(({ label }) => label))].sort(byName);
    return {
      ...same[0],
      label:
        labels.length > 4
          ? `${labels.slice(0, 3).join(", ")} and ${labels.length - 3} more`
          : labels.join(", "),
      bytesPerSecond: same.reduce((sum, { bytesPerSecond }) => sum + bytesPerSecond, 0),
    };
  }).sort((a, b) => byName(lineId(a), lineId(b)));
}

/** Returns an ID for a line that is unique within the graph. */
export function lineId({ from, to, kind, failure }: Line): string {
  return `${from} ${to} ${kind}${failure === undefined ? "" : ` ${failure.port}`}`;
}
