import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fillVolume } from "../../src/runtime/fill-volume.ts";

/** Runs `work` in a folder with an image's `root`, a volume, and a folder `outside` of both. */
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
    await work(sh, (target) => fillVolume(join(cwd, "root"), target, join(cwd, "volume/_data")));
    assert.equal(sh("ls outside; cat outside/file; ls volume"), "file\nsecret\n_data");
  });
}

fillTest(
  "an empty volume gets the image's files with their owners, modes and times, but no devices",
  async (sh, fill) => {
    sh(`cd root/data; ln -s /nowhere link; touch "$(printf 'a\\377')"; chown -hR 70:71 .; chmod 700 .; chmod 4750 sub/file
    touch -d 2020-01-01 sub/file sub`);
    const listing = (folder: string) =>
      sh(`cd ${folder}; find . -printf '%p %y %U:%G %m %s %l\n' | sort; stat -c %Y sub sub/file`);
    const expected = listing("root/data");
    sh("mknod root/data/disk b 8 0; mkfifo root/data/fifo");
    await fill("/data");
    assert.equal(listing("volume/_data"), expected);
  },
);

fillTest("a volume with a file stays as it is", async (sh, fill) => {
  sh("touch volume/_data/own");
  await fill("/data");
  assert.equal(sh("ls volume/_data"), "own");
});

fillTest("a link in the image does not lead to the host's files", async (sh, fill) => {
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
  "an interrupted copy is completed, replaces nothing, and follows no link that another container has put in its way",
  async (sh, fill) => {
    sh(`touch volume/filling; echo whole > root/data/half; echo new | tee root/data/file root/data/own; cd volume/_data
    echo mine > own; ln -s ../../outside sub; ln -s ../../outside/file file; ln -s ../../outside/file .weft-partial`);
    await fill("/data");
    assert.equal(sh("cd volume/_data; cat half own; ls -A"), "whole\nmine\nfile\nhalf\nown\nsub");
  },
);

fillTest("no later image completes a copy once a container has had the volume", async (sh, fill) => {
  sh("touch volume/filling volume/_data/own");
  for (const target of ["/missing", "/data"]) await fill(target);
  assert.equal(sh("ls volume/_data"), "own");
});
