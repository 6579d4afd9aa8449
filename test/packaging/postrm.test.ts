import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

/** Runs a shell script with a private, empty /var/lib and /run. */
function runIsolated(script: string) {
  const setup = "mount -t tmpfs none /var/lib; mount -t tmpfs none /run";
  return spawnSync("unshare", ["--mount", "sh", "-ec", `${setup}; ${script}`], { encoding: "utf8" });
}

test("purging the package keeps volumes and daemon state on disk", () => {
  const directories = "/var/lib/weft/volumes/db/_data /var/lib/weft/store";
  const { status, stderr } = runIsolated(
    `mkdir -p ${directories}; sh packaging/debian/postrm purge; ls ${directories}`,
  );
  assert.equal(status, 0, stderr);
  assert.match(stderr, /volumes are in \/var\/lib\/weft\/volumes/);
});

test("purging the package prints nothing when there is no data", () => {
  const { status, stderr } = runIsolated("sh packaging/debian/postrm purge");
  assert.deepEqual([status, stderr], [0, ""]);
});
