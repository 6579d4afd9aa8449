import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

const program = fileURLToPath(new URL("./guarding-program.ts", import.meta.url));

for (const [title, crashes, exit] of [
  ["a daemon crash kills a guarded command before it sees EOF", true, [null, "SIGKILL"]],
  ["a guarded command sees the real end of its input", false, [0, null]],
] as const)
  test(title, async (t) => {
    const command = spawn("cat");
    const path = join(temporaryDir(t), "attach");
    const server = createServer((socket) => socket.pipe(command.stdin));
    t.after(() => server.close());
    await once(server.listen(path), "listening");
    const daemon = spawn(process.execPath, [program, path, String(command.pid)]);
    const exits = Promise.all([once(command, "exit"), once(daemon, "exit")]);
    daemon.stdin.write("half");
    await once(command.stdout, "data");
    if (crashes) daemon.kill("SIGKILL");
    else daemon.stdin.end();
    assert.deepEqual(await exits, [exit, exit]);
  });
