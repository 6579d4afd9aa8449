import { z } from "zod";
import { AddressText, recordOf } from "../../store/index.ts";
import { ClusterTable } from "../cluster-table.ts";

/** From where the leader has last got each node's packets of WireGuard, by the node's id. */
export const seenTable = new ClusterTable({
  name: "seen-endpoints",
  schema: recordOf({ address: AddressText, port: z.number() }),
  audience: "all nodes",
  endsWithNode: true,
});
