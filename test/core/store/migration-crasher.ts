import { pathToFileURL } from "node:url";
import { LmdbStore, type Migration } from "../../../src/core/store/index.ts";
import { LmdbDatabase } from "../../../src/core/store/lmdb-database.ts";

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

// When run as a script, open the store in the given directory and crash at the given moment.
const [, script, path, moment] = process.argv;
if (script !== undefined && path !== undefined && import.meta.url === pathToFileURL(script).href) {
  const crashIf = (now: string) => now === moment && process.kill(process.pid, "SIGKILL");
  const { copyTo, write } = LmdbDatabase.prototype;
  LmdbDatabase.prototype.copyTo = async function (dir) {
    await copyTo.call(this, dir);
    crashIf("copying");
  };
  LmdbDatabase.prototype.write = function (writes) {
    write.call(this, writes);
    crashIf("writing");
  };
  const migrations = crashingMigrations(() => crashIf("migrating"));
  await LmdbStore.open({ path, schema: { version: 3, migrations } });
}
