import { deepEqual } from "../../../core/index.ts";
import { addElements, type Change, deleteElements, type SetElement } from "../netlink/nftables/index.ts";
import type { SlotList } from "../objects.ts";

/** Encoded differences, by new list and previous list. Every container on a network gets the same ones. */
const differences = new WeakMap<SlotList, WeakMap<SlotList, readonly Change[]>>();

/** Returns the messages that turn the slots of `previous` into those of `next`. */
export function slotChanges(previous: SlotList, next: SlotList): readonly Change[] {
  const byPrevious = differences.get(next) ?? new WeakMap<SlotList, readonly Change[]>();
  const changes = byPrevious.get(previous) ?? [
    ...deleteElements(previous, previous.type, differingSlots(previous, next)),
    ...addElements(next, next.type, differingSlots(next, previous)),
  ];
  differences.set(next, byPrevious.set(previous, changes));
  return changes;
}

function differingSlots(list: SlotList, other: SlotList): readonly SetElement[] {
  return list.elements.filter((element, at) => !deepEqual(element, other.elements[at]));
}

/** Groups a dump of a `slots` map by service. Root in a container may have put anything in the map. */
export function slotListsOf(
  map: Omit<SlotList, "key" | "elements">,
  dump: readonly SetElement[],
): readonly SlotList[] {
  const lists = new Map<string, SlotList & { readonly elements: SetElement[] }>();
  const slotOf = ({ key }: SetElement) => Number(key.at(-1)) || 0;
  for (const element of dump.toSorted((a, b) => slotOf(a) - slotOf(b))) {
    const key = element.key === "*" ? [] : element.key.slice(0, -1);
    const list = lists.get(JSON.stringify(key));
    if (list === undefined) lists.set(JSON.stringify(key), { ...map, key, elements: [element] });
    else list.elements.push(element);
  }
  return [...lists.values()];
}
