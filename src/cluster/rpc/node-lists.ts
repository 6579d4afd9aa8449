import type { NodeList } from "../../api/index.ts";
import { compact } from "../../core/index.ts";
import type { NodeResponse } from "./node-rpc.ts";

/** Converts a node's response to its part of a cluster-wide listing. */
export function nodeListOf<Item>({ hostname, items, failure }: NodeResponse<Item>): NodeList<Item> {
  return { Node: hostname, Items: [...items], ...compact({ Failure: failure }) };
}
