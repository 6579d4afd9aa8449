import type { Filter } from "../map/filter.ts";
import type { View } from "../map/graph.ts";
import { groupings } from "../map/groups.ts";

/** The user's view settings and selection. */
export interface Settings extends Filter {
  readonly groupBy: View["groupBy"];
  /** IDs of the expanded services and groups. */
  readonly unfolded: ReadonlySet<string>;
  /** IDs of the items in the details panel. Clicking a group title can select several networks. */
  readonly selected: readonly string[];
  /** Incremented by "Tidy up" to force a new layout. */
  readonly arrangement: number;
}

/** The grouping is in the URL's fragment, so that it survives a reload. */
export const initialSettings: Settings = {
  search: "",
  scope: "",
  groupBy: groupings.find((one) => location.hash === `#${one}`) ?? "network",
  unfolded: new Set(),
  selected: [],
  arrangement: 0,
};

/** Toggles a service or group between expanded and collapsed. */
export function withUnfolded({ unfolded: before }: Settings, id: string): Pick<Settings, "unfolded"> {
  const unfolded = new Set(before);
  if (!unfolded.delete(id)) unfolded.add(id);
  return { unfolded };
}

/** Selects items by ID, or clears the selection. In trace mode, picks the source or target instead. */
export type Choose = (...ids: readonly string[]) => void;
