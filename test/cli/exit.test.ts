import assert from "node:assert/strict";
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { text } from "node:stream/consumers";
import { suite, test } from "node:test";
import { type AllOperations, fakeService, sampleEvent } from "../api/fake-service.ts";
import { withServer } from "../api/http-fixture.ts";
import { weftProgram } from "./weft-program.ts";

/** Resolves when the client disconnects. */
const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));

const logLine = "2026-11-21T16:07:06.123Z stdout F one\n";

/** A fake daemon whose streams stay open until the client disconnects. */
const streaming: Partial<AllOperations> = {
  async *events({ signal }) {
    yield sampleEvent(1);
    await aborted(signal);
  },
  async *logs(_container, { signal }) {
    yield Buffer.from(logLine);
    await aborted(signal);
  },
};

function start(socketPath: string, line: string, stdio: StdioOptions): ChildProcess {
  const env = { PATH: process.env.PATH, WEFT_HOST: socketPath };
  return spawn(process.execPath, [weftProgram, ...line.split(" ")], { env, stdio });
}

suite("CLI exit behavior", () => {
  for (const line of ["events", "logs -f db"]) {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
      test(`weft ${line} exits silently on ${signal}`, () =>
        withServer(fakeService(streaming).service, async ({ socketPath }) => {
          const child = start(socketPath, line, ["ignore", "pipe", "pipe"]);
          const closed = once(child, "close");
          const stderr = text(child.stderr ?? assert.fail());
          await once(child.stdout ?? assert.fail(), "data");
          child.kill(signal);
          assert.deepEqual([await closed, await stderr], [[null, signal], ""]);
        }));
    }

    test(`weft ${line} exits silently with 141 on a broken pipe`, () =>
      withServer(
        fakeService({
          ...streaming,
          async *events({ signal }) {
            for (let number = 1; !signal.aborted; number++) yield sampleEvent(number);
          },
          async *logs(_container, { signal }) {
            while (!signal.aborted) yield Buffer.from(logLine.repeat(30));
          },
        }).service,
        async ({ socketPath }) => {
          const child = start(socketPath, line, ["ignore", "pipe", "pipe"]);
          const closed = once(child, "close");
          const stderr = text(child.stderr ?? assert.fail());
          await once(child.stdout ?? assert.fail(), "data");
          child.stdout?.destroy();
          assert.deepEqual([await closed, await stderr], [[141, null], ""]);
        },
      ));
  }

  for (const [line, status] of [
    ["ps", 1],
    ["events", 1],
    ["network inspect web", 1],
    ["--help", 1],
  ] as const) {
    test(`weft ${line} reports a failed write to stdout`, () =>
      withServer(fakeService(streaming).service, async ({ socketPath }) => {
        const full = openSync("/dev/full", "w");
        const child = start(socketPath, line, ["ignore", full, "pipe"]);
        closeSync(full);
        const [ended, stderr] = await Promise.all([
          once(child, "close"),
          text(child.stderr ?? assert.fail()),
        ]);
        assert.equal(
          stderr,
          "weft: cannot write to standard output: ENOSPC: no space left on device, write\n",
        );
        assert.deepEqual(ended, [status, null]);
      }));
  }

  test("keeps the exit code when writing to stderr fails", () =>
    withServer(fakeService().service, async ({ socketPath }) => {
      for (const [line, status] of [
        ["foo", 2],
        ["run", 125],
      ] as const) {
        const full = openSync("/dev/full", "w");
        const child = start(socketPath, line, ["ignore", "ignore", full]);
        closeSync(full);
        assert.deepEqual(await once(child, "close"), [status, null]);
      }
    }));
});
