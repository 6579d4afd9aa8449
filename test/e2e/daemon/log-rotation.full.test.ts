import assert from "node:assert/strict";
import { appendFileSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { logGenerations } from "../../../src/containers/runtime/log-rotation.ts";
import { until } from "../until.ts";
import { withDaemon } from "./test-daemon.ts";

test("container logs stay limited in size even while the daemon is down", () =>
  withDaemon(async (daemon) => {
    const input = join(daemon.dir, "input");
    writeFileSync(input, "");
    const options = `--stop-timeout 0 --log-opt max-size=10k --log-opt max-file=3 -v ${input}:/input`;
    await daemon.ok(...`run -d --name app ${options} --rootfs / tail -n +1 -f /input`.split(" "));
    const { LogPath } = await daemon.client.container("app");
    const lines: string[] = [];
    const printLine = async () => {
      const line = String(lines.length).padEnd(1000, "."); // nine lines fill a file
      lines.push(line);
      appendFileSync(input, `${line}\n`);
      await until("the line is logged", () => readFileSync(LogPath, "utf8").includes(line));
    };
    const assertBounded = () => {
      const files = logGenerations(LogPath).map((generation) => `${LogPath}.${generation}`);
      assert.equal(files.length, 3);
      for (const file of [...files, LogPath]) assert.ok(statSync(file).size <= 10240);
    };
    const assertRotates = async () => {
      do {
        await printLine();
        await until("the log file is hard-linked", () => statSync(LogPath).nlink === 2);
      } while (lines.length % 36 !== 30);
      assert.deepEqual((await daemon.ok("logs", "app")).split("\n"), lines.slice(-21));
      assertBounded();
    };
    await assertRotates();
    await daemon.kill();
    while (lines.length < 72) await printLine();
    assertBounded();
    await daemon.start();
    await assertRotates();
  }));

test("a daemon started by weft up rotates its own log", () =>
  withDaemon(
    async (daemon) => {
      await daemon.ok("up", ...daemon.dirs, "--netns", daemon.netns.path);
      const log = join(daemon.run, "daemon.log");
      appendFileSync(log, "\n".repeat(6e6));
      await until("the log is rotated", () => statSync(log).size < 6e6);
      await daemon.ok("down");
      assert.match(readFileSync(`${log}.1`, "utf8").trimEnd(), /"ready"/);
      assert.match(readFileSync(log, "utf8"), /^\{.*"shutting down"/s);
    },
    { started: false },
  ));
