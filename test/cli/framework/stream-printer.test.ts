import assert from "node:assert/strict";
import { Writable } from "node:stream";
import { test } from "node:test";
import { StreamPrinter } from "../../../src/cli/framework/stream-printer.ts";
import { sampleEvent, sampleFlow, toAsync } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

test("keeps the order of stdout and stderr, even if one of them is slow", async () => {
  const written: string[] = [];
  const streamOf = (name: string, later: (work: () => void) => void) =>
    new Writable({
      write: (chunk, _encoding, done) =>
        later(() => {
          written.push(`${name} ${chunk}`);
          done();
        }),
    });
  {
    await using printer = new StreamPrinter({
      stdout: streamOf("out", setImmediate),
      stderr: streamOf("err", queueMicrotask),
    });
    await printer.print("é");
    await printer.print(Buffer.from("b"));
    await printer.print("c", "stderr");
    await printer.print("d");
  }
  assert.deepEqual(written, ["out éb", "err c", "out d"]);
});

const count = 3000;
const repeated = <T>(item: T) => toAsync(Array<T>(count).fill(item));
const line = {
  Task: "web.1",
  Node: "a",
  Time: "2026-01-01T00:00:00Z",
  Stream: "stdout",
  Text: "one",
} as const;
const service = {
  logs: () => toAsync([Buffer.from(`${line.Time} stdout F one\n`.repeat(count))]),
  serviceLogs: () => repeated(line),
  events: () => repeated(sampleEvent(1)),
  flows: () => repeated(sampleFlow),
};

for (const command of ["logs -t db", "service logs web", "events", "flows --format json"])
  test(`weft ${command} prints many lines with each write`, async (t) => {
    let writes = () => 0;
    const onStdout = (stdout: Writable) => {
      const { mock } = t.mock.method(stdout, "write");
      writes = () => mock.callCount();
    };
    const { stdout, stderr } = await weft(command.split(" "), { service, onStdout });
    assert.deepEqual([stdout.split("\n").length - 1, stderr], [count, ""]);
    assert.ok(writes() < count / 50, `${writes()} writes`);
  });

test("prints the lines that arrived before a stream failed", async () => {
  async function* serviceLogs() {
    yield* [line, line];
    throw new Error("broken");
  }
  const { status, stdout } = await weft(["service", "logs", "--raw", "web"], { service: { serviceLogs } });
  assert.deepEqual([status, stdout], [1, "one\none\n"]);
});
