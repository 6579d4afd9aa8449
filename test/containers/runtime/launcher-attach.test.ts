import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { finished } from "node:stream/promises";
import { suite, test } from "node:test";
import { ContainerStreams } from "../../../src/containers/runtime/index.ts";
import { systemClock } from "../../../src/core/index.ts";
import { until } from "../../e2e/until.ts";
import { shell, withLauncher } from "./launcher-fixture.ts";

async function outputOf(streams: ContainerStreams): Promise<Readonly<Record<"stdout" | "stderr", string>>> {
  const output = { stdout: "", stderr: "" };
  for await (const { stream, text } of streams.output())
    output[stream] += Buffer.from(text).toString("latin1");
  return output;
}

suite("a client attached to a container", () => {
  test("a client that attaches before the container starts receives all output", () =>
    withLauncher(async (fixture) => {
      const script = "echo begin; echo trouble >&2; head -c 1000000 /dev/zero | tr '\\0' x; echo end";
      const container = await fixture.create({ command: shell(script) });
      const output = outputOf(fixture.launcher.attach(container.id));
      await container.start();
      assert.deepEqual(await output, {
        stdout: `begin\n${"x".repeat(1_000_000)}end\n`,
        stderr: "trouble\n",
      });
      assert.equal(await container.exited, 0);
    }));

  test("forwards an attached client's stdin to the container until EOF", () =>
    withLauncher(async (fixture) => {
      const container = await fixture.create({ command: ["cat"], input: "attached" });
      const streams = fixture.launcher.attach(container.id);
      const output = outputOf(streams);
      await container.start();
      const text = "0123456789".repeat(10_000);
      streams.input.end(text);
      assert.equal((await output).stdout, text);
      assert.equal(await container.exited, 0);
    }));

  test("input counts as finished only when conmon has read all of it", () =>
    withLauncher(async (fixture) => {
      const container = await fixture.create({ command: ["wc", "-c"], input: "attached" });
      const polled = Promise.withResolvers<void>();
      const sleep = (ms: number, signal?: AbortSignal) => {
        if (signal === undefined) polled.resolve(); // reads and writes pass one
        return systemClock.sleep(ms, signal);
      };
      const socket = join(fixture.launcher.dirOf(container.id), "attach");
      const streams = new ContainerStreams(socket, { ...systemClock, sleep });
      const output = outputOf(streams);
      const sent = finished(streams.input.end(Buffer.alloc(120_000))); // more than the container's pipe holds
      await Promise.race([polled.promise, sent]);
      assert.equal(streams.input.writableFinished, false);
      await container.start();
      await sent;
      assert.equal((await output).stdout.trim(), "120000");
    }));

  test("idle attached clients do not exhaust the Node.js thread pool", () =>
    withLauncher(async (fixture) => {
      const container = await fixture.create({ command: ["cat"], input: "attached" });
      const socket = join(fixture.launcher.dirOf(container.id), "attach");
      const clients = Array.from({ length: 5 }, () => new ContainerStreams(socket, systemClock)); // the pool has 4 threads
      const output = Promise.all(clients.map(outputOf));
      await stat(socket);
      await container.start();
      const text = "0123456789".repeat(10_000);
      clients[0]?.input.end(text);
      assert.equal((await output)[0]?.stdout, text);
    }));

  test("a client can detach without stopping the container", () =>
    withLauncher(async (fixture) => {
      const container = await fixture.create({
        command: shell("read line; echo $line; sleep 1000"),
        input: "kept",
      });
      const streams = fixture.launcher.attach(container.id);
      const output = outputOf(streams);
      await container.start();
      streams.input.write("hello\n");
      await fixture.waitForLog(container, "hello");
      streams.leave();
      assert.equal((await output).stdout, "hello\n");
      assert.equal(await container.stop({ graceMs: 0 }), 143);
    }));

  test("a client that stops reading output does not prevent the container from exiting", () =>
    withLauncher(async (fixture) => {
      const container = await fixture.create({ command: ["yes"] });
      const streams = fixture.launcher.attach(container.id);
      await container.start();
      let [size, before] = [0, -1];
      await until("conmon blocks on the client", () => {
        [before, size] = [size, statSync(fixture.launcher.logPath(container.id)).size];
        return size > 0 && size === before;
      });
      await container.kill("TERM");
      assert.equal(await container.exited, 143);
      await outputOf(streams);
    }));
});
