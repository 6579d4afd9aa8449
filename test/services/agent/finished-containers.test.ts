import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { FinishedContainers } from "../../../src/services/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

const { signal } = new AbortController();
const task = "a".repeat(64);
const piece = (text) => ({ time: "T", stream: "stdout", text: Buffer.from(text) });

/** Replaces a container with `log`, and returns the saved pieces' text. */
async function saved(dir, log, remove = async () => {}) {
  const finished = new FinishedContainers(join(dir, "finished"), { sleep: async () => {} });
  await finished.replace(task, { wait: async () => 1, wasOomKilled: async () => false, remove }, log, signal);
  const pieces = await Array.fromAsync(finished.find(task, async () => {}).output());
  return pieces.flat().map(({ text }) => String(text));
}

test("keeps the end of a long log", async (t) => {
  const lines = Array.from({ length: 12 }, (_, at) => String(at).padEnd(1024 * 1024));
  const kept = await saved(temporaryDir(t), [lines.map(piece)]);
  assert.deepEqual(kept.map(Number), [3, 4, 5, 6, 7, 8, 9, 10, 11]);
});

test("reads one log at a time", async (t) => {
  const finished = new FinishedContainers(temporaryDir(t), { sleep: async () => {} });
  const container = { wait: async () => 1, wasOomKilled: async () => false, remove: async () => {} };
  const events = [];
  async function* log(name) {
    events.push(name);
    yield [piece("line")];
    events.push(name);
  }
  await Promise.all(
    ["a", "b"].map((name) => finished.replace(name.repeat(64), container, log(name), signal)),
  );
  assert.deepEqual(events, ["a", "a", "b", "b"]);
});

test("on a full disk, removes the container first to make room for its log", async (t) => {
  const dir = temporaryDir(t);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=64k", "tmpfs", dir]);
  using _ = { [Symbol.dispose]: () => execFileSync("umount", [dir]) };
  writeFileSync(join(dir, "layer"), Buffer.alloc(64 * 1024));
  assert.deepEqual(await saved(dir, [[piece("why\n")]], async () => rmSync(join(dir, "layer"))), ["why\n"]);
});
