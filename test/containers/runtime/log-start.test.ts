import assert from "node:assert/strict";
import { appendFileSync, linkSync, renameSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import * as fc from "fast-check";
import { entriesBetween } from "../../../src/containers/runtime/log-entries.ts";
import { type LogOptions, readLog } from "../../../src/containers/runtime/log-reader.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

interface Entry {
  readonly time: number;
  readonly stream: string;
  readonly tag: string;
  readonly length: number;
}

const textOf = (entries: readonly Entry[]) =>
  entries
    .map(
      ({ time, stream, tag, length }) =>
        `${new Date(time).toISOString()} ${stream} ${tag} ${"x".repeat(length)}\n`,
    )
    .join("");

function rotate(path: string, generation: number, entries: readonly Entry[]): void {
  writeFileSync(`${path}.tmp`, textOf(entries));
  renameSync(`${path}.tmp`, path);
  linkSync(path, `${path}.${generation}`);
}

/** Writes a log as three files, which start at the given entries. */
function logOf(t: TestContext, entries: readonly Entry[], second: number, third: number): string {
  const path = join(temporaryDir(t), "log");
  rotate(path, 1, entries.slice(0, second));
  rotate(path, 2, entries.slice(second, third));
  rotate(path, 3, entries.slice(third));
  return path;
}

const read = async (path: string, options: LogOptions) =>
  Buffer.concat(await Array.fromAsync(readLog(path, options))).toString();

/** Groups entries into lines, in the order in which the lines begin. */
function linesIn(entries: readonly Entry[]): readonly (readonly Entry[])[] {
  const lines: Entry[][] = [];
  for (const entry of entries) {
    const previous = lines.findLast(([first]) => first?.stream === entry.stream);
    if (previous?.at(-1)?.tag === "P") previous.push(entry);
    else lines.push([entry]);
  }
  return lines;
}

test("tail and since select the same lines as reading the whole log would", async (t) => {
  const entry = fc.record({
    stream: fc.constantFrom("stdout", "stdout", "stderr"),
    tag: fc.constantFrom("F", "P"),
    length: fc.constantFrom(0, 5, 5, 5, 30_000, 65_501, 140_000),
  });
  const cases = fc.record({
    written: fc.array(entry, { maxLength: 14, size: "max" }),
    sizes: fc.tuple(fc.nat(6), fc.nat(6)),
    tail: fc.option(fc.nat(7), { nil: undefined }),
    since: fc.option(fc.nat(15), { nil: undefined, freq: 2 }),
  });
  await fc.assert(
    fc.asyncProperty(cases, async ({ written, sizes: [first, second], tail, since }) => {
      const entries = written.map((one, time) => ({ ...one, time }));
      const path = logOf(t, entries, first, first + second);
      appendFileSync(path, "1970-01-01T00:00:01.000Z stdout F still being writ");
      const lines = linesIn(entries);
      const selected = lines
        .slice(Math.max(0, lines.length - (tail ?? lines.length)))
        .filter(([start]) => (start?.time ?? 0) >= (since ?? 0));
      const inOrder = selected.flat().sort((a, b) => a.time - b.time);
      assert.ok((await read(path, { tail, since })) === textOf(inOrder));

      const reaching = lines.filter((line) => line.some(({ time }) => time >= (since ?? 0))).flat();
      const whole = (await read(path, { since, includesCutLines: true })).split(/(?<=\n)/);
      for (const stream of ["stdout", "stderr"]) {
        const expected = textOf(reaching.filter((one) => one.stream === stream));
        assert.ok(whole.filter((text) => text.includes(stream)).join("") === expected);
      }
    }),
    { numRuns: 150 },
  );
});

test("tail and since read only the end of a long log, even just after a rotation", async (t) => {
  const count = 30_000;
  const entries = Array.from({ length: count }, (_, time) => ({
    time,
    stream: "stdout",
    tag: "F",
    length: 60,
  }));
  const path = logOf(t, entries, count / 2, count - 10);
  await using file = await open(path);
  const reads = t.mock.method(Object.getPrototypeOf(file), "read");
  const following = { tail: 100, follow: true, ended: Promise.resolve() };
  for (const options of [
    { tail: 100 },
    { since: count - 100 },
    { tail: count, since: count - 100 },
    following,
  ]) {
    reads.mock.resetCalls();
    assert.equal(await read(path, options), textOf(entries.slice(-100)));
    const results = await Promise.all(reads.mock.calls.map(({ result }) => result));
    const bytes = results.reduce((sum, { bytesRead }) => sum + bytesRead, 0);
    assert.ok(bytes > 0 && bytes < 200_000, `${JSON.stringify(options)} read ${bytes} bytes`);
  }
});

test("a follower handles a line that began before its start and ends after a rotation", async (t) => {
  const [begun, other, end, next] = ["stderr P", "stdout F", "stderr F", "stderr F"].map((header, time) => {
    const [stream = "", tag = ""] = header.split(" ");
    return { time, stream, tag, length: 1 };
  });
  for (const includesCutLines of [false, true]) {
    const path = logOf(t, [begun, other], 1, 1);
    const exit = Promise.withResolvers<void>();
    const log = readLog(path, { since: 1, includesCutLines, follow: true, ended: exit.promise });
    assert.equal(String((await log.next()).value), textOf([other]));
    rotate(path, 4, [end, next]);
    exit.resolve();
    const rest = Buffer.concat(await Array.fromAsync(log)).toString();
    assert.equal(rest, textOf(includesCutLines ? [begun, end, next] : [next]));
  }
});

test("a line that spans a missing file is marked there, but not at an earlier gap", async (t) => {
  const [begun, end] = ["P", "F"].map((tag, time) => ({ time, stream: "stdout", tag, length: 1 }));
  const path = logOf(t, [begun, end], 1, 2);
  await using older = await open(`${path}.1`);
  await using newer = await open(`${path}.2`);
  const files = [
    { file: older, gap: Buffer.from("earlier gap\n") },
    { file: newer, gap: Buffer.from("gap\n") },
  ];
  const blocks = entriesBetween(files, { index: 0, at: 0 }, { index: 1, at: textOf([end]).length }, "stdout");
  assert.equal(
    Buffer.concat(await Array.fromAsync(blocks)).toString(),
    `${textOf([begun])}gap\n${textOf([end])}`,
  );
});

test("a tail ends where the log did when the reading began", async (t) => {
  const entry = { time: 0, stream: "stdout", tag: "F", length: 40_000 };
  const path = logOf(t, Array(6).fill(entry), 1, 2);
  let text = "";
  for await (const block of readLog(path, { tail: 3 })) {
    if (text === "") appendFileSync(path, textOf([entry, entry]));
    text += block;
  }
  assert.equal(text.length, textOf([entry, entry, entry]).length);
});
