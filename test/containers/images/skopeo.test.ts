import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Skopeo } from "../../../src/containers/images/skopeo.ts";
import { systemClock } from "../../../src/core/index.ts";

test("kills its own orphans, but not the pulls of a lab node that uses the same paths", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-skopeo-"));
  const settings = join(dir, "storage.conf");
  writeFileSync(settings, "");
  const start = async (prepare) => {
    const env = { PATH: process.env.PATH, CONTAINERS_STORAGE_CONF: settings };
    const child = spawn("unshare", ["--mount", "sh", "-ec", `${prepare}; echo; read line`], { env });
    t.after(() => child.kill());
    await once(child.stdout, "data");
    return { child, exit: once(child, "exit") };
  };
  const [orphan, other] = [await start("true"), await start(`mount -t tmpfs none ${dir}; : > ${settings}`)];
  await new Skopeo(dir, dir, systemClock).killOrphans();
  other.child.stdin.on("error", () => {}).end("\n");
  assert.deepEqual(
    [await orphan.exit, await other.exit],
    [
      [null, "SIGKILL"],
      [0, null],
    ],
  );
});
