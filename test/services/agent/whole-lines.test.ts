import assert from "node:assert/strict";
import { linkSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable, type Writable } from "node:stream";
import { type TestContext, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import * as fc from "fast-check";
import { logBatchesOf } from "../../../src/api/index.ts";
import { readLog } from "../../../src/containers/runtime/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { logPieces } from "../../../src/services/agent/engine-messages.ts";
import type { ExecutorContainer } from "../../../src/services/agent/executor.ts";
import { wholeLines } from "../../../src/services/agent/whole-lines.ts";
import { serviceLogs } from "../../../src/services/manager/service-logs.ts";
import { endOfBacklog } from "../../../src/services/model/merge-logs.ts";
import { logsRpc, maxLineLength } from "../../../src/services/model/protocol.ts";
import { collectAll } from "../../api/fake-service.ts";
import { weft } from "../../cli/cli-fixture.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { AgentFixture, ids, taskRecord } from "./agent-fixture.ts";

type Stream = "stdout" | "stderr";
type Output = ExecutorContainer["output"];
interface Piece {
  readonly stream: Stream;
  readonly bytes: Buffer;
}

const time = "1970-01-01T00:00:00.123456789Z";

/** Cuts text after each newline, and into chunks of the given sizes, regardless of character boundaries. */
function cut(stream: Stream, text: string, sizes: readonly number[]): Piece[] {
  const pieces: Piece[] = [];
  for (let rest = Buffer.from(text); rest.length > 0;) {
    const end = Math.min(sizes[pieces.length % sizes.length] ?? 1, rest.indexOf("\n") + 1 || rest.length);
    pieces.push({ stream, bytes: rest.subarray(0, end) });
    rest = rest.subarray(end);
  }
  return pieces;
}

/** Stores pieces as conmon does, with a rotation in the middle. */
function conmonLog(t: TestContext, pieces: readonly Piece[]): Output {
  const entries = pieces.map(({ stream, bytes }) =>
    bytes.at(-1) === 0x0a
      ? Buffer.concat([Buffer.from(`${time} ${stream} F `), bytes])
      : Buffer.concat([Buffer.from(`${time} ${stream} P `), bytes, Buffer.from("\n")]),
  );
  const path = join(temporaryDir(t), "log");
  for (const [index, part] of [entries.splice(0, entries.length / 2), entries].entries()) {
    writeFileSync(`${path}.tmp`, Buffer.concat(part));
    renameSync(`${path}.tmp`, path);
    linkSync(path, `${path}.${index + 1}`);
  }
  return ({ tail }) => logBatchesOf(readLog(path, { tail, includesCutLines: true }));
}

/** Serves pieces as Docker does: `tail` counts pieces, and a TTY has no frames. */
function dockerLog(pieces: readonly Piece[], isTerminal: boolean): Output {
  const messages = pieces.map(({ stream, bytes }) => {
    const header = Buffer.of(stream === "stdout" ? 1 : 2, 0, 0, 0, 0, 0, 0, 0);
    header.writeUInt32BE(time.length + 1 + bytes.length, 4);
    return Buffer.concat([...(isTerminal ? [] : [header]), Buffer.from(`${time} `), bytes]);
  });
  return ({ tail = messages.length }) => logPieces(Readable.from(messages.slice(-tail)), isTerminal);
}

/** Returns a fixture with one task that has this output. */
async function withTask(output: Output, state: "running" | "complete") {
  const fixture = await AgentFixture.create();
  const task = taskRecord({ status: { state } });
  await fixture.putTask(task);
  const container = fixture.addContainer(task.id);
  container.output = output;
  if (state === "complete") container.exit(0);
  fixture.agent.start();
  return { fixture, task };
}

/** Runs `weft service logs --raw` through the API, the manager, the RPC and the agent. */
async function printed(
  output: Output,
  options: readonly string[] = [],
  onStdout?: (stdout: Writable) => void,
) {
  const { fixture, task } = await withTask(output, "complete");
  const manager = { store: new MemoryStore(), clock: fixture.clock };
  const { stdout, stderr } = await weft(["service", "logs", "--raw", ...options, "web"], {
    onStdout,
    service: {
      serviceLogs: (_name, { tail, follow, signal }) =>
        serviceLogs(
          manager,
          { tasks: [task], isWanted: () => true },
          fixture.nodeRpc,
          { services: [ids.service], tail, follow },
          signal,
        ),
    },
  });
  return { stdout, stderr };
}

const shortLine = fc.string({ unit: "binary" }).map((text) => text.replace(/\n|\r+$/g, " "));
const line = fc.oneof(
  { weight: 9, arbitrary: shortLine },
  { weight: 1, arbitrary: shortLine.map((text) => text.repeat(2000)) },
);
const textOf = (lines: readonly string[], end = "\n") => lines.map((text) => text + end).join("");

test("service logs prints the lines that a task wrote, however they were cut into chunks", async (t) => {
  const writes = fc.record({
    engine: fc.constantFrom("weft", "Docker", "Docker with a TTY"),
    stdout: fc.array(line),
    stderr: fc.array(line),
    sizes: fc.array(fc.integer({ min: 1, max: 9 })),
    turns: fc.iterator(fc.boolean(), { minLength: Number.POSITIVE_INFINITY }),
    hasFinalNewline: fc.boolean(),
    tail: fc.nat(12),
  });
  await fc.assert(
    fc.property(writes, async ({ engine, stdout, stderr, sizes, turns, hasFinalNewline, tail }) => {
      const isTerminal = engine === "Docker with a TTY";
      const end = isTerminal ? "\r\n" : "\n";
      const text = textOf(stdout, end);
      const chunks = [...sizes, 16_384];
      const out = cut(
        "stdout",
        hasFinalNewline || !stdout.at(-1) ? text : text.slice(0, -end.length),
        chunks,
      );
      const err = cut("stderr", isTerminal ? "" : textOf(stderr), chunks);
      const store = (pieces: readonly Piece[]) =>
        engine === "weft" ? conmonLog(t, pieces) : dockerLog(pieces, isTerminal);

      const last = await printed(store(out), ["--tail", String(tail)]);
      assert.equal(last.stdout, textOf(stdout.slice(Math.max(0, stdout.length - tail))));

      const interleaved: Piece[] = [];
      while (out.length + err.length > 0) interleaved.push(...(turns.next().value ? out : err).splice(0, 1));
      assert.deepEqual(await printed(store(interleaved)), {
        stdout: textOf(stdout),
        stderr: isTerminal ? "" : textOf(stderr),
      });
    }),
    { numRuns: 40 },
  );
});

test("withholds a line that a running task is still writing, and follows it to its end", async () => {
  const [backlog, later] = [cut("stdout", "one\ntw", [9]), cut("stdout", "o\n", [9])];
  const { fixture } = await withTask(
    (range, signal) => dockerLog(range.follow ? [...backlog, ...later] : backlog, false)(range, signal),
    "running",
  );
  const read = async (follow: boolean) => {
    const texts: string[] = [];
    const request = { services: [ids.service], follow };
    for await (const { items } of fixture.nodeRpc.stream(logsRpc, request, {
      nodes: [ids.node],
      idleMs: 500,
    })) {
      texts.push(
        ...items.map((item) => (item !== endOfBacklog && "Text" in item ? item.Text : String(item))),
      );
      if (texts.length === 3) break;
    }
    return texts;
  };
  assert.deepEqual(await read(false), ["one", endOfBacklog]);
  assert.deepEqual(await read(true), ["one", endOfBacklog, "two"]);
});

test("does not join the pieces on either side of a gap", async () => {
  const log = Buffer.from("T stdout P lo\nT stderr F:gap notice\nT stdout F next\n");
  const lines = await collectAll(wholeLines(logBatchesOf(Readable.from([log]))));
  assert.deepEqual(
    lines.flat().map(({ Stream, Text }) => `${Stream} ${Text}`),
    ["stderr notice", "stdout next"],
  );
});

test("splits an overlong line between characters", async () => {
  const start = "x".repeat(maxLineLength - 1);
  const { stdout } = await printed(dockerLog(cut("stdout", `${start}😀\n`, [16_384]), false));
  assert.equal(stdout, `${start}\n😀\n`);
});

test("a stalled terminal stops the node from reading the log", async () => {
  const [batches, lines] = [200, 64];
  let read = 0;
  async function* output() {
    const piece = { time, stream: "stdout", text: Buffer.from(`${"x".repeat(1023)}\n`) } as const;
    for (; read < batches; read++) yield Array(lines).fill(piece);
  }
  let terminal: Writable | undefined;
  const printing = printed(output, [], (stdout) => {
    terminal = stdout;
    stdout.cork();
  });
  while (!terminal?.writableLength) await turn();
  for (let turns = 0; turns < 500; turns++) await turn();
  assert.ok(read < batches / 2, `${read} of ${batches} batches were read ahead`);
  terminal.uncork();
  assert.equal((await printing).stdout.length, batches * lines * 1024);
});
