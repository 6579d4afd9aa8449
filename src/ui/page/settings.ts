import type { Filter } from "../map/filter.ts";
import type { View } from "../map/graph.ts";

/** What the user has chosen. */
export interface Settings extends Filter {
  readonly groupBy: View["groupBy"];
  /** The ids of the services and the groups that show all their members. */
  readonly unfolded: ReadonlySet<string>;
  /** The ids of the items whose details are shown. A group's title selects all its networks. */
  readonly selected: readonly string[];
  /** Counts how often the user has asked for new places. */
  readonly arrangement: number;
}

/** The settings of a page that has just been opened. */
export const firstSettings: Settings = {
  search: "",
  scope: "",
  groupBy: "network",
  unfolded: new Set(),
  selected: [],
  arrangement: 0,
};

/** Unfolds a service or a group, or folds it if it is unfolded. */
export function withUnfolded({ unfolded: before }: Settings, id: string): Pick<Settings, "unfolded"> {
  const unfolded = new Set(before);
  if (!unfolded.delete(id)) unfolded.add(id);
  return { unfolded };
}

/** Selects items by their ids, or nothing. During a trace, it takes the first as an end of the trace. */
export type Choose = (...ids: readonly string[]) => void;
