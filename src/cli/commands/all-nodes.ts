import type { NodeList } from "../../api/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";
import type { Listing } from "../text/listing.ts";

/** The flags and the help of the option that asks every node. */
export const allNodesOption = ["--all-nodes", "Ask all nodes of the cluster (on a manager)"] as const;

/** An item of a list of the whole cluster, with the hostname of its node. */
export type OnNode<Item> = Item & { readonly Node: string };

/** Returns the items of all nodes in one list. */
export function itemsOf<Item>(lists: readonly NodeList<Item>[]): readonly OnNode<Item>[] {
  return lists.flatMap(({ Node, Items }) => Items.map((item) => ({ ...item, Node })));
}

/** Returns a listing whose first column is the node. */
export function withNodeColumn<Item>({ columns, shown, id }: Listing<Item>): Listing<OnNode<Item>> {
  return {
    columns: [{ name: "Node", header: "NODE", value: ({ Node }) => Node }, ...columns],
    shown: ["Node", ...shown],
    ...(id && { id }),
  };
}

/** Returns a message for each node whose items are missing. */
export function failuresOf(lists: readonly NodeList<unknown>[]): readonly string[] {
  return lists.flatMap(({ Node, Failure }) =>
    Failure === undefined ? [] : `node ${Node} is missing: ${Failure}`,
  );
}

/** Names the nodes whose items are missing, and throws ExitError 1 if there is one. */
export async function refuseIncomplete(
  context: CliContext,
  lists: readonly NodeList<unknown>[],
): Promise<void> {
  const failures = failuresOf(lists);
  for (const failure of failures) await context.printError(failure);
  if (failures.length > 0) throw new ExitError(1);
}
