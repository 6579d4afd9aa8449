import assert from "node:assert/strict";
import { closeSync, constants, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { finished } from "node:stream/promises";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  blockingFile,
  type OpenFile,
  PolledFile,
  writerOf,
} from "../../../src/containers/runtime/open-file.ts";
import { openPseudoTerminal } from "../../../src/linux/kernel/index.ts";
import { withDir } from "../../api/http-fixture.ts";

const noSleep = { sleep: () => assert.fail("unexpected sleep") };

test("polling an idle terminal for output backs off exponentially up to 32 ms", async (t) => {
  const { master, slave } = openPseudoTerminal({ columns: 80, rows: 24 });
  const pauses: number[] = [];
  const file: PolledFile = new PolledFile(master, {
    async sleep(ms, signal) {
      pauses.push(ms);
      if (pauses.length === 7) await file.write(Buffer.from("key"));
      if (pauses.length === 10) writeSync(slave, "x");
      await nextTurn();
      signal?.throwIfAborted();
    },
  });
  t.after(() => {
    file.close();
    closeSync(slave);
  });
  assert.equal(await file.read(Buffer.alloc(8)), 1);
  assert.deepEqual(pauses.slice(0, 10), [1, 2, 4, 8, 16, 32, 32, 1, 2, 4]);
});

test("does not retry a write that fails with an error other than EAGAIN", async () => {
  const file = new PolledFile(openSync("/dev/full", constants.O_WRONLY), noSleep);
  await assert.rejects(file.write(Buffer.from("x")), { code: "ENOSPC" }).finally(() => file.close());
});

for (const [kind, fileOf] of [
  ["polled", (fd: number) => new PolledFile(fd, noSleep)],
  ["blocking", blockingFile],
] as const)
  test(`a closed ${kind} file rejects I/O even after its descriptor number is reused`, () =>
    withDir(async (dir) => {
      const file = fileOf(openSync(join(dir, "first"), "w+"));
      file.close();
      const next = openSync(join(dir, "next"), "w+"); // reuses the lowest free descriptor
      const outcomes = await Promise.allSettled([
        file.write(Buffer.from("input")),
        file.read(Buffer.alloc(1)),
      ]);
      file.close();
      assert.equal(readFileSync(join(dir, "next"), "utf8"), "");
      assert.deepEqual(
        outcomes.map(({ status }) => status),
        ["rejected", "rejected"],
      );
      closeSync(next);
    }));

test("a file stream writes the remaining bytes after a partial write", async () => {
  const events: string[] = [];
  const file: OpenFile = {
    async write(bytes) {
      if (bytes.includes("!")) throw new Error("broken");
      events.push(String(bytes));
      return Math.min(bytes.length, 2);
    },
    read: () => assert.fail(),
    close: () => assert.fail(),
  };
  const write = (text: string) => finished(writerOf(file, 3, async () => void events.push("end")).end(text));
  await write("abcde");
  await assert.rejects(write("!"), /broken/);
  assert.deepEqual(events, ["abc", "cde", "e", "end"]);
});
