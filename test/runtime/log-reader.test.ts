import assert from "node:assert/strict";
import { appendFileSync, linkSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type LogOptions, readLog } from "../../src/runtime/log-reader.ts";
import { temporaryFolder } from "../store/temporary-folder.ts";

const firstSecond = Date.parse("2026-01-01T00:00:00Z");

/** Returns log lines as a monitor writes them, one second apart. `F text` ends an output line, `P text` does not. */
function linesOf(texts: readonly string[], from = 0): string {
  const timeOf = (second: number) =>
    new Date(firstSecond + second * 1000).toISOString().replace("Z", "456789Z");
  return texts.map((text, index) => `${timeOf(from + index)} stdout ${text}\n`).join("");
}

/** Creates a log with these lines. */
function logOf(t: TestContext, texts: readonly string[]): string {
  const path = join(temporaryFolder(t), "log");
  writeFileSync(path, linesOf(texts));
  return path;
}

/** Returns the lines of a log without time and stream, such as `F text`. */
const textsOf = (log: string) =>
  log
    .split("\n")
    .slice(0, -1)
    .map((line) => line.split(" ").slice(2).join(" "));

/** Reads a log until the reader returns. */
async function read(path: string, options: LogOptions = {}): Promise<readonly string[]> {
  const pieces: Buffer[] = [];
  for await (const piece of readLog(path, options)) pieces.push(piece);
  return textsOf(Buffer.concat(pieces).toString());
}

suite("a container's log", () => {
  test("is read from the last output lines on, even if they have several pieces", async (t) => {
    const path = logOf(t, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]);
    const tails: readonly (readonly [number, readonly string[]])[] = [
      [0, []],
      [1, ["P thr", "F ee"]],
      [2, ["F ", "P thr", "F ee"]],
      [3, ["P tw", "P o", "F !", "F ", "P thr", "F ee"]],
      [4, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]],
      [99, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]],
    ];
    for (const [tail, texts] of tails)
      assert.deepEqual(await read(path, { tail }), texts, `the last ${tail}`);
  });

  test("is read from one time to another", async (t) => {
    const path = logOf(t, ["F 0", "F 1", "F 2", "F 3"]);
    const spans: readonly (readonly [number | undefined, number | undefined, string])[] = [
      [undefined, undefined, "0123"],
      [1, undefined, "123"],
      [1.5, undefined, "23"],
      [undefined, 2, "01"],
      [1, 3, "12"],
      [2, 2, ""],
      [9, undefined, ""],
      [undefined, -1, ""],
    ];
    const timeOf = (second: number | undefined) =>
      second === undefined ? undefined : firstSecond + second * 1000;
    for (const [since, until, digits] of spans) {
      const texts = await read(path, { since: timeOf(since), until: timeOf(until) });
      assert.deepEqual(
        texts,
        [...digits].map((digit) => `F ${digit}`),
        `from ${since} to ${until}`,
      );
    }
  });

  test("may be empty, and may have lines longer than a chunk", async (t) => {
    assert.deepEqual(await read(logOf(t, [])), []);
    assert.deepEqual(await read(logOf(t, []), { tail: 5 }), []);
    const texts = ["F short", `F ${"x".repeat(200_000)}`, `F ${"y".repeat(65_536)}`, "F last"];
    const path = logOf(t, texts);
    assert.deepEqual(await read(path), texts);
    assert.deepEqual(await read(path, { tail: 3 }), texts.slice(1));
  });

  test("is read without an incomplete last line", async (t) => {
    const path = logOf(t, ["F whole"]);
    appendFileSync(path, "2026-01-01T00:00:01.000000000Z stdout F ha");
    assert.deepEqual(await read(path), ["F whole"]);
  });

  test("that is missing causes an error and leaves no watcher", async (t) => {
    const path = join(temporaryFolder(t), "log");
    const watchers = () => process.getActiveResourcesInfo().filter((name) => name === "FSEventWrap").length;
    const before = watchers();
    await assert.rejects(read(path), { code: "ENOENT" });
    await assert.rejects(read(path, { follow: true }), { code: "ENOENT" });
    assert.equal(watchers(), before);
  });
});

/** Reads a log that grows. The test requests each piece. */
class Follower {
  /** Reports the end of the command. */
  end = () => {};
  readonly #pieces: AsyncGenerator<Buffer, void>;

  constructor(path: string, options: LogOptions = {}) {
    const ended = new Promise<void>((resolve) => {
      this.end = resolve;
    });
    this.#pieces = readLog(path, { follow: true, ended, ...options });
  }

  /** Returns the next lines, or undefined if the reader has returned. */
  async next(): Promise<readonly string[] | undefined> {
    const { value } = await this.#pieces.next();
    return value === undefined ? undefined : textsOf(value.toString());
  }
}

suite("a log that is followed", () => {
  test("yields new lines until the command has ended", async (t) => {
    const path = logOf(t, ["F one", "F two"]);
    const follower = new Follower(path, { tail: 1 });
    assert.deepEqual(await follower.next(), ["F two"]);
    const later = follower.next();
    appendFileSync(path, linesOf(["F three"]));
    assert.deepEqual(await later, ["F three"]);
    appendFileSync(path, linesOf(["F last"]));
    follower.end();
    assert.deepEqual(await follower.next(), ["F last"]);
    assert.equal(await follower.next(), undefined);
  });

  test("continues with the file that replaces it", async (t) => {
    const path = logOf(t, ["F old"]);
    const follower = new Follower(path);
    assert.deepEqual(await follower.next(), ["F old"]);
    for (const text of ["F new", "F newer"]) {
      const next = follower.next();
      writeFileSync(`${path}.tmp`, linesOf([text]));
      renameSync(`${path}.tmp`, path);
      assert.deepEqual(await next, [text]);
    }
    follower.end();
    assert.equal(await follower.next(), undefined);
  });

  test("yields all lines of the old file, whenever a new one replaces it", async (t) => {
    const path = logOf(t, ["F begin"]);
    const follower = new Follower(path);
    assert.deepEqual(await follower.next(), ["F begin"]);
    for (let round = 0; round < 300; round++) {
      const next = follower.next();
      for (let turn = 0; turn < round % 10; turn++) await setImmediate();
      appendFileSync(path, linesOf([`F last ${round}`]));
      writeFileSync(`${path}.tmp`, linesOf([`F first ${round}`]));
      renameSync(`${path}.tmp`, path);
      assert.deepEqual(await next, [`F last ${round}`]);
      assert.deepEqual(await follower.next(), [`F first ${round}`]);
    }
    follower.end();
    assert.equal(await follower.next(), undefined);
  });

  test("ends without an error if the signal fires, even before the start", async (t) => {
    const path = logOf(t, []);
    const giving = new AbortController();
    const follower = new Follower(path, { signal: giving.signal });
    const next = follower.next();
    giving.abort();
    assert.equal(await next, undefined);
    assert.equal(await new Follower(path, { signal: giving.signal }).next(), undefined);
  });
});

suite("a rotated log", () => {
  function rotate(path: string, generation: number, texts: readonly string[]): void {
    writeFileSync(`${path}.tmp`, linesOf(texts));
    renameSync(`${path}.tmp`, path);
    linkSync(path, `${path}.${generation}`);
  }

  test("is read in order, and a tail spans files", async (t) => {
    const path = logOf(t, []);
    const all = ["F a", "F b", "F c", "F d", "F e"];
    rotate(path, 9, all.slice(0, 2));
    rotate(path, 10, all.slice(2, 4));
    rotate(path, 11, all.slice(4));
    assert.deepEqual(await read(path), all);
    assert.deepEqual(await read(path, { tail: 0 }), []);
    for (let tail = 1; tail <= 6; tail++) assert.deepEqual(await read(path, { tail }), all.slice(-tail));
  });

  test("reaches a slow follower without gaps or duplicates", async (t) => {
    const path = logOf(t, ["F b"]);
    writeFileSync(`${path}.1`, linesOf(["F a"]));
    const follower = new Follower(path, { tail: 1 });
    assert.deepEqual(await follower.next(), ["F b"]);
    linkSync(path, `${path}.2`);
    rotate(path, 3, ["F c"]);
    rotate(path, 4, ["F d"]);
    follower.end();
    for (const expected of [["F c"], ["F d"], undefined]) assert.deepEqual(await follower.next(), expected);
  });
});
