import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { keptFolder } from "./kept-folder.ts";

function inTemporaryFolder(work: (folder: string, kept: string) => void): void {
  const folder = mkdtempSync(path.join(tmpdir(), "weft-kept-folder-"));
  try {
    work(folder, path.join(folder, "cache", "kernel"));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const put = (text: string) => (empty: string) => writeFileSync(path.join(empty, "file"), text);
const read = (folder: string) => readFileSync(path.join(folder, "file"), "utf8");

test("populates the cache directory once and reuses it", () => {
  inTemporaryFolder((_folder, kept) => {
    assert.equal(read(keptFolder(kept, put("first"))), "first");
    const refuse = () => assert.fail("expected a cache hit");
    assert.equal(read(keptFolder(kept, refuse)), "first");
    assert.deepEqual(readdirSync(path.dirname(kept)), ["kernel"]);
  });
});

test("cleans up a partial cache entry and retries from scratch", () => {
  inTemporaryFolder((_folder, kept) => {
    const half = (empty: string) => {
      put("half")(empty);
      throw new Error("cut off");
    };
    assert.throws(() => keptFolder(kept, half), /cut off/);
    assert.deepEqual(readdirSync(path.dirname(kept)), []);
    assert.equal(read(keptFolder(kept, put("whole"))), "whole");
  });
});

test("removes partial entries left by dead processes but not by live ones", () => {
  inTemporaryFolder((_folder, kept) => {
    const [dead, living] = [`${kept}.999999999`, `${kept}.${process.ppid}`];
    for (const unfinished of [dead, living]) mkdirSync(unfinished, { recursive: true });
    keptFolder(kept, put("whole"));
    assert.deepEqual(readdirSync(path.dirname(kept)).sort(), ["kernel", path.basename(living)].sort());
  });
});

test("uses the first completed entry when two processes populate the cache concurrently", () => {
  inTemporaryFolder((_folder, kept) => {
    const slow = (empty: string) => {
      put("slow")(empty);
      // Simulate another process finishing first.
      mkdirSync(kept);
      put("fast")(kept);
    };
    assert.equal(read(keptFolder(kept, slow)), "fast");
    assert.deepEqual(readdirSync(path.dirname(kept)), ["kernel"]);
  });
});
