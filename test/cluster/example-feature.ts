// The example in docs/contributing/cluster-features.md: nodes post notes, every node receives them, and
// the leader expires them.
import { z } from "zod";
import { type ClusterFeature, ClusterTable, nodeRoute } from "../../src/cluster/index.ts";
import { recordOf } from "../../src/core/store/index.ts";

const lifetimeMs = 60_000;

/** Each node's latest note, keyed by node ID. */
export const noteTable = new ClusterTable({
  name: "notes",
  schema: recordOf({ text: z.string(), expires: z.number() }),
  audience: "all nodes",
  deleteWithNode: true,
});

/** A node posts its note with `managers.call(postNote, { Text })`. */
export const postNote = nodeRoute({
  name: "notes",
  body: z.object({ Text: z.string().max(200) }),
  run: (request, { Text }) => {
    const { store, clock } = request.manager;
    const note = { text: Text, expires: clock.now() + lifetimeMs };
    return store.transact((transaction) => noteTable.put(transaction, request.node, note));
  },
});

export const noteFeature: ClusterFeature = {
  tables: [noteTable],
  routes: [postNote],
  leaderJobs: ({ store, clock }) => [
    {
      name: "old notes",
      delayMs: 10_000,
      run: () =>
        store.transact((transaction) => {
          for (const [node, { expires }] of noteTable.entries(transaction))
            if (expires <= clock.now()) noteTable.delete(transaction, node);
        }),
    },
  ],
};
