import { z } from "zod";
import { type ClusterFeature, ClusterTable, listOf, nodeRoute, nodeTable } from "../../cluster/index.ts";
import { deepEqual } from "../../core/index.ts";
import { arrayOf, IdText, recordOf } from "../../store/index.ts";

/**
 * A type of traffic between two nodes. `tunnel TCP` fails only if TCP is dropped inside an otherwise working
 * tunnel. `manager` is a node's connection to a manager.
 */
export const Channel = z.enum(["tunnel", "tunnel TCP", "ESP", "gossip UDP", "gossip TCP", "manager", "etcd"]);
export type Channel = z.infer<typeof Channel>;

/** A failing channel to a peer. `direction` is relative to the reporting node. */
export const Trouble = z.object({
  peer: IdText,
  channel: Channel,
  direction: z.enum(["out", "in", "unknown"]),
});
export type Trouble = z.infer<typeof Trouble>;

/** Maximum number of failures that one node can report. */
export const mostTroubles = 64;

const TroubleReport = recordOf({ reporter: IdText, troubles: arrayOf(Trouble) });
export type TroubleReport = z.infer<typeof TroubleReport>;

/** Probe failures, keyed by `PEER/REPORTER`. The peer then probes back to find the direction. */
export const troubleTable = new ClusterTable({
  name: "troubles",
  schema: TroubleReport,
  audience: "one node",
  endsWithNode: true,
  isFleeting: true,
  indexes: { reporter: ({ reporter }) => reporter },
});

/** Replaces a node's report. Reports are informational, so a lying node can only mislead the user. */
export const reportTroubles = nodeRoute({
  method: "POST",
  path: "/v1/troubles",
  body: listOf(Trouble, mostTroubles),
  run: ({ manager, node: reporter, limitBroadcasts }, troubles) => {
    if (troubles.length > 0) limitBroadcasts("reports lost probes");
    return manager.store.transact((transaction) => {
      const former = troubleTable
        .find(transaction, "reporter", reporter)
        .flatMap((report) => report.troubles);
      for (const peer of new Set([...former, ...troubles].map((trouble) => trouble.peer))) {
        const report = { reporter, troubles: troubles.filter((trouble) => trouble.peer === peer) };
        const key = `${peer}/${reporter}`;
        if (report.troubles.length === 0 || !nodeTable.has(transaction, peer))
          troubleTable.delete(transaction, key);
        else if (!deepEqual(report, troubleTable.get(transaction, key)))
          troubleTable.put(transaction, key, report);
      }
    });
  },
});

/** The table, route and cleanup job for node probes. The daemon starts NodeProber separately. */
export const probeFeature: ClusterFeature = {
  tables: [troubleTable],
  routes: [reportTroubles],
  leaderJobs: ({ store }) => [
    {
      name: "reports of removed nodes",
      pauseMs: 60_000,
      run: async () => {
        const left = [...troubleTable.entries(store)].filter(
          ([, { reporter }]) => !nodeTable.has(store, reporter),
        );
        if (left.length > 0)
          await store.transact((transaction) => left.map(([key]) => troubleTable.delete(transaction, key)));
      },
    },
  ],
};
