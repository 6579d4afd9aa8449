import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { peerUid } from "../../../src/linux/kernel/index.ts";
import { withDir } from "../../api/http-fixture.ts";

test("reads the UID of a Unix socket's client", () =>
  withDir(async (dir) => {
    const path = join(dir, "socket");
    const server = createServer().listen({ path, writableAll: true });
    chmodSync(dir, 0o755);
    const script = "process.setgid(5678); process.setuid(1234); net.connect(process.argv[1])";
    const exited = once(spawn(process.execPath, ["-e", script, path]), "exit");
    const [socket] = await once(server, "connection");
    try {
      assert.equal(peerUid(socket), 1234);
    } finally {
      socket.destroy();
      server.close();
      await exited;
    }
  }));
