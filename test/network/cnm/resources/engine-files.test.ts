import assert from "node:assert/strict";
import { mkdtempDisposableSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { engineFiles } from "../../../../src/network/cnm/plans/engine-files.ts";
import { engineFileHandler } from "../../../../src/network/cnm/resources/engine-files.ts";
import { networkRecord } from "../samples.ts";

test("writes CNI and netavark config files without touching those of other drivers", async () => {
  using parent = mkdtempDisposableSync(join(tmpdir(), "weft-engine-files-"));
  const dirs = { cni: join(parent.path, "cni"), netavark: join(parent.path, "networks") };
  const files = engineFiles(dirs, networkRecord("app"));
  for (const file of [...files, ...files]) await engineFileHandler.acquire(file); // twice, as after a daemon crash
  assert.deepEqual(readdirSync(dirs.cni), ["weft-app.conflist"]);
  assert.deepEqual(readdirSync(dirs.netavark), ["app.json"]);
  const { name, driver } = JSON.parse(readFileSync(join(dirs.netavark, "app.json"), "utf8"));
  assert.deepEqual([name, driver], ["app", "weft"]);

  const foreign = '{ "name": "app", "driver": "bridge" }';
  writeFileSync(join(dirs.netavark, "app.json"), foreign);
  for (const file of files) await engineFileHandler.release(file);
  assert.deepEqual(readdirSync(dirs.cni), []);
  const [, again] = files;
  assert.ok(again !== undefined);
  await assert.rejects(
    engineFileHandler.acquire(again),
    /app\.json already defines a network with a different driver/,
  );
  assert.equal(readFileSync(join(dirs.netavark, "app.json"), "utf8"), foreign);
});
