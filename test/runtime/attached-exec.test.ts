import assert from "node:assert/strict";
import { test } from "node:test";
import type { AttachedProcess, TerminalSize } from "../../src/core/index.ts";
import { systemClock } from "../../src/core/index.ts";
import { execAttached } from "../../src/runtime/index.ts";
import { until } from "../e2e/until.ts";
import { shell, sleeper, withLauncher } from "./launcher-scene.ts";

/** A clock that runs at five times normal speed. */
const hasty = { ...systemClock, monotonic: () => systemClock.monotonic() * 5 };

function listen(process: AttachedProcess) {
  const heard = { stdout: "", stderr: "" };
  const ended = (async () => {
    for await (const { stream, text } of process.output()) heard[stream] += Buffer.from(text).toString();
    return process.exitStatus();
  })();
  const hears = (words: string) =>
    until(
      words,
      () => heard.stdout.includes(words),
      () => heard.stdout,
    );
  return { heard, ended, hears };
}

test("an attached exec relays stdio, TTY size and exit code, and stops when the client disconnects", () =>
  withLauncher(async (scene) => {
    const container = await scene.run(sleeper);
    const start = (command: readonly string[], terminal?: TerminalSize, clock = systemClock) => {
      const call = scene.launcher.exec(container.id, container.process, {
        command,
        terminal: terminal !== undefined,
      });
      const process = execAttached(call, terminal, clock);
      return { process, ...listen(process) };
    };
    const piped = start(shell("cat; echo err >&2; exit 3"));
    const missing = start(["no-such-program"]);
    const script =
      'stty size; read key; until [ "$(stty size)" = "50 100" ]; do sleep 0.02; done; echo got $key';
    const typed = start(shell(script), { columns: 90, rows: 30 });
    const stubborn = start(
      shell("trap 'echo hung up' HUP; echo ready; while :; do sleep 1; done"),
      undefined,
      hasty,
    );
    const abandoned = start(["sleep", "1000"]);
    const leftEarly = abandoned.process.leave();

    piped.process.input.end("in");
    assert.deepEqual([await piped.ended, piped.heard], [3, { stdout: "in", stderr: "err\n" }]);
    assert.equal(await missing.ended, 127);
    await typed.hears("30 90");
    typed.process.input.write("key\r");
    typed.process.resize({ columns: 100, rows: 50 });
    assert.deepEqual(
      [await typed.ended, typed.heard.stdout.replaceAll("\r", "")],
      [0, "30 90\nkey\ngot key\n"],
    );
    typed.process.resize({ columns: 1, rows: 1 }); // the TTY is already closed
    await leftEarly;
    await stubborn.hears("ready");
    await stubborn.process.leave();
    assert.deepEqual([await stubborn.ended, stubborn.heard.stdout], [137, "ready\nhung up\n"]);
    await abandoned.ended;

    const orphaning = shell("(while kill -0 $$; do sleep 0.02; done; echo orphan; exec sleep 1000) 2>&- &");
    const [signalled, left] = [start(orphaning), start(orphaning)];
    for (const { hears } of [signalled, left]) await hears("orphan");
    signalled.process.kill("SIGTERM");
    await left.process.leave();
    await Promise.all([signalled.ended, left.ended]);
    assert.deepEqual(await scene.launcher.processes(container.id), [container.process.pid]);
  }));
