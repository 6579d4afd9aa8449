import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { test } from "node:test";
import { listenOnPath } from "../../../src/api/http/socket-file.ts";
import { withDir } from "../http-fixture.ts";

test("only root can connect to a new socket until its group and mode are set", (t) =>
  withDir(async (dir) => {
    const umask = process.umask(0);
    t.after(() => process.umask(umask));
    const modes = () => readdirSync(dir).map((name) => statSync(path.join(dir, name)).mode & 0o777);
    const server = net.createServer();
    t.after(() => server.close());
    let initialModes: readonly number[] = [];
    server.once("listening", () => {
      initialModes = modes();
    });

    const access = { mode: 0o660, group: "weft", groupFile: path.join(dir, "group") };
    await listenOnPath(server, path.join(dir, "s"), access, 1);
    assert.deepEqual([initialModes, modes()], [[0o600], [0o660]]);
    assert.equal(process.umask(umask), 0, "restores the umask");
  }));
