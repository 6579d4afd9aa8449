import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { populateVolume } from "../../../src/containers/runtime/populate-volume.ts";

/** Defines a populateVolume test, and asserts that nothing outside the volume was modified. */
function fillTest(
  name: string,
  work: (sh: (line: string) => string, fill: (target: string) => Promise<void>) => Promise<void>,
) {
  test(name, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), "weft-fill-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    const sh = (line: string) => execFileSync("sh", ["-ec", line], { cwd, encoding: "latin1" }).trim();
    sh(
      "mkdir -p root/data/sub volume/_data outside; echo secret > outside/file; echo row > root/data/sub/file",
    );
    await work(sh, (target) => populateVolume(join(cwd, "root"), target, join(cwd, "volume/_data")));
    assert.equal(sh("ls outside; cat outside/file; ls volume"), "file\nsecret\n_data");
  });
}

fillTest(
  "populates an empty volume from the image, preserving metadata and skipping devices",
  async (sh, fill) => {
    sh(`cd root/data; ln -s /nowhere link; touch "$(printf 'a\\377')"; chown -hR 70:71 .; chmod 700 .; chmod 4750 sub/file
    touch -d 2020-01-01 sub/file sub`);
    const listing = (dir: string) =>
      sh(`cd ${dir}; find . -printf '%p %y %U:%G %m %s %l\n' | sort; stat -c %Y sub sub/file`);
    const expected = listing("root/data");
    sh("mknod root/data/disk b 8 0; mkfifo root/data/fifo");
    await fill("/data");
    assert.equal(listing("volume/_data"), expected);
  },
);

fillTest("leaves a non-empty volume unchanged", async (sh, fill) => {
  sh("touch volume/_data/own");
  await fill("/data");
  assert.equal(sh("ls volume/_data"), "own");
});

fillTest("does not follow image symlinks to host files", async (sh, fill) => {
  sh(
    'ln -s "$PWD/outside" root/absolute; ln -s ../outside root/relative; ln -s loop root/loop; ln -s /data root/inside',
  );
  for (const target of ["/absolute", "/relative", "/../outside", "/loop", "/data/sub/file", "/missing"])
    await fill(target);
  assert.equal(sh("ls volume/_data"), "");
  await fill("/inside");
  assert.equal(sh("ls volume/_data"), "sub");
});

fillTest(
  "resumes an interrupted copy without overwriting files or following planted symlinks",
  async (sh, fill) => {
    sh(`touch volume/filling; echo whole > root/data/half; echo new | tee root/data/file root/data/own; cd volume/_data
    echo mine > own; ln -s ../../outside sub; ln -s ../../outside/file file; ln -s ../../outside/file .weft-partial`);
    await fill("/data");
    assert.equal(sh("cd volume/_data; cat half own; ls -A"), "whole\nmine\nfile\nhalf\nown\nsub");
  },
);

fillTest("does not resume a copy once a container has used the volume", async (sh, fill) => {
  sh("touch volume/filling volume/_data/own");
  for (const target of ["/missing", "/data"]) await fill(target);
  assert.equal(sh("ls volume/_data"), "own");
});
