import { z } from "zod";
import { type ClusterFeature, ClusterTable, listOf, nodeRoute, nodeTable } from "../../cluster/index.ts";
import { deepEqual } from "../../core/index.ts";
import { arrayOf, IdText, recordOf } from "../../store/index.ts";

/**
 * A kind of traffic between two nodes. `tunnel TCP` is lost only if TCP fails inside a tunnel that carries other packets, and `manager`
 * is a node's connection to a manager.
 */
export const Channel = z.enum(["tunnel", "tunnel TCP", "ESP", "gossip UDP", "gossip TCP", "manager", "etcd"]);
export type Channel = z.infer<typeof Channel>;

/** Something that a node's probes of a peer show. `out`: what the node sends is lost. `in`: what the peer sends. `unknown`: either. */
export const Trouble = z.object({
  peer: IdText,
  channel: Channel,
  direction: z.enum(["out", "in", "unknown"]),
});
export type Trouble = z.infer<typeof Trouble>;

/** A node reports no more troubles than this. */
export const mostTroubles = 64;

const TroubleReport = recordOf({ reporter: IdText, troubles: arrayOf(Trouble) });
export type TroubleReport = z.infer<typeof TroubleReport>;

/** What one node has reported about another, by `PEER/REPORTER`. The peer gets it and probes back, which shows the direction. */
export const troubleTable = new ClusterTable({
  name: "troubles",
  schema: TroubleReport,
  audience: "one node",
  endsWithNode: true,
  isFleeting: true,
  indexes: { reporter: ({ reporter }) => reporter },
});

/** Replaces what a node has reported. Nothing is decided by a report, so a node that lies can only mislead a reader. */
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

/** What the nodes' probes of each other add to a cluster. The daemon starts the NodeProber itself. */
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
