import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { until } from "../../e2e/until.ts";
import { findProgram, ownNetns, spawnIn } from "../../support/peers/programs.ts";
import { call } from "./plugin-call.ts";

const program = fileURLToPath(new URL("./plugin-program.ts", import.meta.url));

test("systemd socket activation lets Docker connect before the plugin has started", async () => {
  const dir = mkdtempSync(join(tmpdir(), "weft-plugin-"));
  const socketPath = join(dir, "weft.sock");
  const args = ["--listen", socketPath, "--fdname", "docker", process.execPath, program];
  const child = spawnIn(ownNetns, findProgram("systemd-socket-activate"), args, { stdio: "ignore" });
  const ended = once(child, "exit");
  try {
    await until("systemd is listening", () => existsSync(socketPath));
    assert.deepEqual(await call(socketPath, "NetworkDriver.Leave", "{}"), {
      Err: "weft does not implement NetworkDriver.Leave",
    });
  } finally {
    child.kill();
    await ended;
    rmSync(dir, { recursive: true });
  }
});
