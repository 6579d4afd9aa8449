import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { cachedDir } from "./cached-dir.ts";

function inTemporaryDir(work: (dir: string, cached: string) => void): void {
  const dir = mkdtempSync(path.join(tmpdir(), "weft-kept-folder-"));
  try {
    work(dir, path.join(dir, "cache", "kernel"));
  } finally {
    rmSync(dir, { recursive: true });
  }
}

const put = (text: string) => (empty: string) => writeFileSync(path.join(empty, "file"), text);
const read = (dir: string) => readFileSync(path.join(dir, "file"), "utf8");

test("populates the cache directory once and reuses it", () => {
  inTemporaryDir((_dir, cached) => {
    assert.equal(read(cachedDir(cached, put("first"))), "first");
    const fail = () => assert.fail("expected a cache hit");
    assert.equal(read(cachedDir(cached, fail)), "first");
    assert.deepEqual(readdirSync(path.dirname(cached)), ["kernel"]);
  });
});

test("cleans up a partial cache entry and retries from scratch", () => {
  inTemporaryDir((_dir, cached) => {
    const half = (empty: string) => {
      put("half")(empty);
      throw new Error("cut off");
    };
    assert.throws(() => cachedDir(cached, half), /cut off/);
    assert.deepEqual(readdirSync(path.dirname(cached)), []);
    assert.equal(read(cachedDir(cached, put("whole"))), "whole");
  });
});

test("removes incomplete cache directories left by dead processes", () => {
  inTemporaryDir((_dir, cached) => {
    const [dead, living] = [`${cached}.999999999`, `${cached}.${process.ppid}`];
    for (const unfinished of [dead, living]) mkdirSync(unfinished, { recursive: true });
    cachedDir(cached, put("whole"));
    assert.deepEqual(readdirSync(path.dirname(cached)).sort(), ["kernel", path.basename(living)].sort());
  });
});

test("uses the first completed entry when two processes populate the cache concurrently", () => {
  inTemporaryDir((_dir, cached) => {
    const slow = (empty: string) => {
      put("slow")(empty);
      // Simulate another process finishing first.
      mkdirSync(cached);
      put("fast")(cached);
    };
    assert.equal(read(cachedDir(cached, slow)), "fast");
    assert.deepEqual(readdirSync(path.dirname(cached)), ["kernel"]);
  });
});
