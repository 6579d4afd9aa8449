import assert from "node:assert/strict";
import { appendFileSync, linkSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type LogOptions, readLog } from "../../../src/containers/runtime/log-reader.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

const firstSecond = Date.parse("2026-01-01T00:00:00Z");

/** Formats conmon log entries one second apart. `F text` completes a line, and `P text` is partial. */
function linesOf(texts: readonly string[], from = 0): string {
  const timeOf = (second: number) =>
    new Date(firstSecond + second * 1000).toISOString().replace("Z", "456789Z");
  return texts.map((text, index) => `${timeOf(from + index)} stdout ${text}\n`).join("");
}

/** Writes a log file with the given entries and returns its path. */
function logOf(t: TestContext, texts: readonly string[]): string {
  const path = join(temporaryDir(t), "log");
  writeFileSync(path, linesOf(texts));
  return path;
}

/** Strips the timestamp and stream from each log entry, leaving for example `F text`. */
const textsOf = (log: string) =>
  log
    .split("\n")
    .slice(0, -1)
    .map((line) => line.split(" ").slice(2).join(" "));

async function read(path: string, options: LogOptions = {}): Promise<readonly string[]> {
  const chunks: Buffer[] = [];
  for await (const chunk of readLog(path, options)) chunks.push(chunk);
  return textsOf(Buffer.concat(chunks).toString());
}

suite("reading container logs", () => {
  test("--tail counts a line split across several log entries as one line", async (t) => {
    const path = logOf(t, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]);
    const tails: readonly (readonly [number, readonly string[]])[] = [
      [0, []],
      [1, ["P thr", "F ee"]],
      [2, ["F ", "P thr", "F ee"]],
      [3, ["P tw", "P o", "F !", "F ", "P thr", "F ee"]],
      [4, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]],
      [99, ["F one", "P tw", "P o", "F !", "F ", "P thr", "F ee"]],
    ];
    for (const [tail, texts] of tails) assert.deepEqual(await read(path, { tail }), texts, `tail=${tail}`);
  });

  test("--tail and --since never start in the middle of a line, even if streams alternate", async (t) => {
    const path = logOf(t, []);
    const entries = [
      "stdout P o",
      "stderr F two",
      "stdout F ne",
      "stderr P thr",
      "stdout F four",
      "stderr F ee",
    ];
    writeFileSync(path, entries.map((entry, at) => `2026-01-01T00:00:0${at}Z ${entry}\n`).join(""));
    const lastThree = ["F two", "P thr", "F four", "F ee"];
    assert.deepEqual(await read(path, { tail: 1 }), ["F four"]);
    assert.deepEqual(await read(path, { tail: 3 }), lastThree);
    assert.deepEqual(await read(path, { since: firstSecond + 1000 }), lastThree);
  });

  test("filters entries by since and until", async (t) => {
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

  test("reads log lines that are longer than the read buffer", async (t) => {
    assert.deepEqual(await read(logOf(t, [])), []);
    assert.deepEqual(await read(logOf(t, []), { tail: 5 }), []);
    const texts = ["F short", `F ${"x".repeat(200_000)}`, `F ${"y".repeat(65_536)}`, "F last"];
    const path = logOf(t, texts);
    assert.deepEqual(await read(path), texts);
    assert.deepEqual(await read(path, { tail: 3 }), texts.slice(1));
  });

  test("omits an incomplete last line", async (t) => {
    const path = logOf(t, ["F whole"]);
    appendFileSync(path, "2026-01-01T00:00:01.000000000Z stdout F ha");
    assert.deepEqual(await read(path), ["F whole"]);
  });

  test("reading a missing log file fails without leaking a file watcher", async (t) => {
    const path = join(temporaryDir(t), "log");
    const watchers = () => process.getActiveResourcesInfo().filter((name) => name === "FSEventWrap").length;
    const before = watchers();
    await assert.rejects(read(path), { code: "ENOENT" });
    await assert.rejects(read(path, { follow: true }), { code: "ENOENT" });
    assert.equal(watchers(), before);
  });
});

/** Follows a growing log one chunk at a time. */
class Follower {
  /** Signals that the container has exited. */
  end = () => {};
  readonly #chunks: AsyncGenerator<Buffer, void>;

  constructor(path: string, options: LogOptions = {}) {
    const ended = new Promise<void>((resolve) => {
      this.end = resolve;
    });
    this.#chunks = readLog(path, { follow: true, ended, ...options });
  }

  /** Returns the next lines, or undefined at the end of the stream. */
  async next(): Promise<readonly string[] | undefined> {
    const { value } = await this.#chunks.next();
    return value === undefined ? undefined : textsOf(value.toString());
  }
}

suite("following container logs", () => {
  test("following a log streams new lines until the container exits", async (t) => {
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

  test("keeps following a log after the file is replaced", async (t) => {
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

  test("loses no lines when log rotation races with a read", async (t) => {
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

  test("stops following a log without an error when the caller aborts", async (t) => {
    const path = logOf(t, []);
    const aborter = new AbortController();
    const follower = new Follower(path, { signal: aborter.signal });
    const next = follower.next();
    aborter.abort();
    assert.equal(await next, undefined);
    assert.equal(await new Follower(path, { signal: aborter.signal }).next(), undefined);
  });
});

suite("rotated container logs", () => {
  function rotate(path: string, generation: number, texts: readonly string[]): void {
    writeFileSync(`${path}.tmp`, linesOf(texts));
    renameSync(`${path}.tmp`, path);
    linkSync(path, `${path}.${generation}`);
  }

  test("reads rotated log files from oldest to newest", async (t) => {
    const path = logOf(t, []);
    const all = ["F a", "F b", "F c", "F d", "F e"];
    rotate(path, 9, all.slice(0, 2));
    rotate(path, 10, all.slice(2, 4));
    rotate(path, 11, all.slice(4));
    assert.deepEqual(await read(path), all);
    assert.deepEqual(await read(path, { tail: 0 }), []);
    for (let tail = 1; tail <= 6; tail++) assert.deepEqual(await read(path, { tail }), all.slice(-tail));
  });

  const gap = "F:gap weft: log rotation discarded some output here";

  test("marks the gap where a file was replaced before the daemon could retain it", async (t) => {
    const path = logOf(t, []);
    rotate(path, 1, ["F before"]);
    do {
      writeFileSync(`${path}.tmp`, linesOf(["F after"]));
      renameSync(`${path}.tmp`, path);
    } while (statSync(path).birthtimeMs <= statSync(`${path}.1`).ctimeMs); // file times advance in ticks
    assert.deepEqual(await read(path), ["F before", gap, "F after"]);
    assert.deepEqual(await read(path, { tail: 1 }), ["F after"]);
  });

  test("marks the gap when rotation overtakes a follower", async (t) => {
    const path = logOf(t, []);
    rotate(path, 1, ["F a"]);
    const follower = new Follower(path);
    assert.deepEqual(await follower.next(), ["F a"]);
    rotate(path, 2, ["F b"]);
    rotate(path, 3, ["F c"]);
    for (const generation of [1, 2]) rmSync(`${path}.${generation}`);
    follower.end();
    for (const expected of [[gap], ["F c"], undefined]) assert.deepEqual(await follower.next(), expected);
  });

  test("a slow reader gets every line exactly once across log rotations", async (t) => {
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
