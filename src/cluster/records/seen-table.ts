import { z } from "zod";
import { AddressText, recordOf } from "../../core/store/index.ts";
import { ClusterTable } from "./cluster-table.ts";

/** Each node's WireGuard source endpoint as last observed by the leader, keyed by node ID. */
export const seenTable = new ClusterTable({
  name: "seen-endpoints",
  schema: recordOf({ address: AddressText, port: z.number() }),
  audience: "all nodes",
  deleteWithNode: true,
});
