import type { NodeList } from "../../api/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import type { Listing } from "../text/listing.ts";

export const allNodesOption = ["--all-nodes", "Query all cluster nodes (managers only)"] as const;

/** An item in a cluster-wide listing, tagged with its node's hostname. */
export type OnNode<Item> = Item & { readonly Node: string };

/** Flattens per-node results into one list. */
export function itemsOf<Item>(lists: readonly NodeList<Item>[]): readonly OnNode<Item>[] {
  return lists.flatMap(({ Node, Items }) => Items.map((item) => ({ ...item, Node })));
}

/** Prepends a NODE column to a listing. */
export function withNodeColumn<Item>({ columns, shown, id }: Listing<Item>): Listing<OnNode<Item>> {
  return {
    columns: [{ name: "Node", header: "NODE", value: ({ Node }) => Node }, ...columns],
    shown: ["Node", ...shown],
    ...(id && { id }),
  };
}

/** Returns an error message for each node whose results are incomplete. */
export function failuresOf(lists: readonly NodeList<unknown>[]): readonly string[] {
  return lists.flatMap(({ Node, Failure }) =>
    Failure === undefined ? [] : `failed to query node ${Node}: ${Failure}`,
  );
}

/** Prints an error for each node with incomplete results, and throws ExitError(1) if there are any. */
export async function failIfIncomplete(
  context: CliContext,
  lists: readonly NodeList<unknown>[],
): Promise<void> {
  const failures = failuresOf(lists);
  for (const failure of failures) await context.printError(failure);
  if (failures.length > 0) throw new ExitError(1);
}
