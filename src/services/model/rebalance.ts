import { z } from "zod";
import { ReplicaMove } from "../../api/index.ts";
import { ClusterTable } from "../../cluster/index.ts";
import { arrayOf, IdText, recordOf, type StoreReader } from "../../core/store/index.ts";

/** The replacement of the task `from` by the task `to` on another node. */
const Move = recordOf({ service: IdText, slot: z.number(), from: IdText, to: IdText, progress: ReplicaMove });
export type Move = z.infer<typeof Move>;

/** The latest request to rebalance; see scheduler/rebalance.ts. */
const Rebalance = recordOf({
  /** The services that are still to be spread, in order. Empty once the rebalance is over. */
  services: arrayOf(IdText),
  /** Oldest first. Only the last one can be in progress. */
  moves: arrayOf(Move),
});
export type Rebalance = z.infer<typeof Rebalance>;

/** A cluster runs one rebalance at a time, which is stored under {@link rebalanceKey}. */
export const rebalanceTable = new ClusterTable({
  name: "rebalance",
  schema: Rebalance,
  audience: "managers",
});
export const rebalanceKey = "latest";

const none: Rebalance = { services: [], moves: [] };

export function latestRebalance(reader: StoreReader): Rebalance {
  return rebalanceTable.get(reader, rebalanceKey) ?? none;
}

export function isInProgress({ progress }: Move): boolean {
  return progress.State === "moving";
}
