import { pathToFileURL } from "node:url";
import { LmdbStore, type Migration } from "../../../src/core/store/index.ts";

/** Returns two migrations. The second calls `midway` between its writes. */
export function crashingMigrations(midway: () => void): readonly Migration[] {
  const step = (from: number, between: () => void): Migration => ({
    from,
    migrate(tx) {
      for (const { key, value } of tx.range("n/")) {
        tx.put(key, `${value}+${from + 1}`);
        between();
      }
    },
  });
  return [step(1, () => {}), step(2, midway)];
}

// When run as a script, open the store in the given directory and crash mid-migration.
const [, script, path] = process.argv;
if (script !== undefined && path !== undefined && import.meta.url === pathToFileURL(script).href) {
  const migrations = crashingMigrations(() => process.kill(process.pid, "SIGKILL"));
  await LmdbStore.open({ path, schema: { version: 3, migrations } });
}
