import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, watch, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import { removeTree } from "../../../src/containers/runtime/remove-tree.ts";
import { until } from "../../e2e/until.ts";

/** Runs `work` in a temp directory, then asserts that only the `kept` subdirectory remains. */
async function withDir(work: (dir: string) => Promise<void>): Promise<void> {
  const dir = mkdtempSync(join(tmpdir(), "weft-remove-"));
  try {
    mkdirSync(join(dir, "kept"));
    writeFileSync(join(dir, "kept", "file"), "kept");
    await work(dir);
    assert.deepEqual(readdirSync(dir), ["kept"]);
    assert.deepEqual(readdirSync(join(dir, "kept")), ["file"]);
  } finally {
    execFileSync("rm", ["-rf", dir]); // rm can remove paths that are too long for Node
  }
}

/**
 * Creates a deeply nested tree of directories, files and symlinks. Runs in a child process because it needs
 * chdir.
 */
function makeDeep(dir: string, levels: number): void {
  const program = `
    const fs = require("node:fs");
    for (let level = 0; level < ${levels}; level++) {
      fs.mkdirSync("side/0", { recursive: true });
      fs.writeFileSync("side/0/file", "");
      fs.writeFileSync("file", "");
      fs.symlinkSync("/", "link");
      fs.mkdirSync("x".repeat(200));
      process.chdir("x".repeat(200));
    }`;
  execFileSync(process.execPath, ["--eval", program], { cwd: dir });
}

suite("removeTree", () => {
  test("removes a directory recursively without following symlinks", () =>
    withDir(async (dir) => {
      const tree = join(dir, "tree");
      mkdirSync(join(tree, "a", "b"), { recursive: true });
      writeFileSync(join(tree, "a", "b", "file"), "");
      symlinkSync(join(dir, "kept"), join(tree, "a", "link"));
      await removeTree(tree);
    }));

  test("removes a single file and ignores a missing path", () =>
    withDir(async (dir) => {
      writeFileSync(join(dir, "file"), "");
      await removeTree(join(dir, "file"));
      await removeTree(join(dir, "nothing"));
    }));

  test("removes long paths that are not valid UTF-8", () =>
    withDir(async (dir) => {
      const nest =
        'name=$(printf "\\377%0200d" 0); mkdir tree; for level in $(seq 25); do mkdir top; mv tree "top/$name"; mv top tree; done';
      execFileSync("sh", ["-ec", nest], { cwd: dir });
      await removeTree(join(dir, "tree"));
    }));

  test("removes paths longer than PATH_MAX", () =>
    withDir(async (dir) => {
      const tree = join(dir, "tree");
      mkdirSync(tree);
      makeDeep(tree, 50);
      await assert.rejects(rm(tree, { recursive: true }), { code: "ENAMETOOLONG" });
      const touched = new Set<string | null>();
      const watcher = watch(dir, (_event, name) => touched.add(name));
      await removeTree(tree);
      writeFileSync(join(dir, "last"), "");
      await until("the watcher has seen all events", () => touched.has("last"));
      watcher.close();
      rmSync(join(dir, "last"));
      // Temporary files must stay inside the tree, or a crash would leak them.
      assert.deepEqual([...touched], ["tree", "last"]);
    }));
});
