// Helper process for the crash tests. It opens a transaction, prints a line, and holds LMDB's write lock
// until it is killed or the test exits.
import { readSync, writeSync } from "node:fs";
import { LmdbStore } from "../../../src/core/store/index.ts";

const path = process.argv[2] ?? "";
const store = await LmdbStore.open({ path, schema: { version: 1, migrations: [] } });
await store.transact((tx) => {
  tx.put("half", 1);
  writeSync(1, "inside\n");
  readSync(0, Buffer.alloc(1));
});
process.exit(1);
