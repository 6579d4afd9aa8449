import assert from "node:assert/strict";
import { chownSync, existsSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { holdsFile, moveVolume, VolumeFiles } from "../../../src/containers/volumes/index.ts";
import { sys } from "../../../src/linux/kernel/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

const { signal } = new AbortController();

function directoryWith(path: string, file: string): string {
  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, file), "");
  return path;
}

test("finds a file at any depth, even below a name that is not UTF-8", (t) => {
  const root = temporaryDir(t);
  const nested = Buffer.from(`${root}/a/\xff`, "latin1");
  mkdirSync(nested, { recursive: true });
  assert.deepEqual([holdsFile(root), holdsFile(join(root, "missing"))], [false, false]);
  symlinkSync("/", Buffer.concat([nested, Buffer.from("/link")]));
  assert.equal(holdsFile(root), true);
});

test("assumes that a tree has files if it is too large to search or can't be read", (t) => {
  const root = temporaryDir(t);
  for (let at = 0; at < 300; at++) mkdirSync(join(root, String(at)));
  assert.equal(holdsFile(root), true);
  assert.equal(holdsFile("/dev/null"), true);
});

test("sets aside the files that a move replaces", async (t) => {
  const root = temporaryDir(t);
  const [from, to] = [
    directoryWith(join(root, "own"), "new"),
    directoryWith(join(root, "slot/_data"), "old"),
  ];
  await moveVolume(from, to, new VolumeFiles(join(root, "run")), signal);
  const slot = join(root, "slot");
  assert.deepEqual(
    readdirSync(slot)
      .sort()
      .map((name) => readdirSync(join(slot, name))),
    [["new"], ["old"]],
  );
});

test("moves to another file system with the files' owners, over what an interrupted copy left", async (t) => {
  const root = temporaryDir(t);
  const [from, disk] = [directoryWith(join(root, "own"), "rows"), join(root, "disk")];
  chownSync(from, 999, 999);
  mkdirSync(disk);
  sys.mount("tmpfs", disk, "tmpfs", 0, "size=1m");
  using cleanup = new DisposableStack();
  cleanup.defer(() => sys.umount(disk, sys.MNT_DETACH));
  const to = join(disk, "_data");
  directoryWith(`${to}.partial`, "torn");
  await moveVolume(from, to, new VolumeFiles(join(root, "run")), signal);
  assert.deepEqual([readdirSync(disk), readdirSync(to), statSync(to).uid], [["_data"], ["rows"], 999]);
  assert.equal(existsSync(from), false);
});
