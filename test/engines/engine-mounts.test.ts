import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { EngineApi, engineMounts } from "../../src/engines/index.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";

test("lists the mounts of stopped containers too, and takes an engine's error for no answer", async (t) => {
  const Mounts = [
    { Type: "bind", Source: "/srv/conf", Destination: "/conf", RW: false },
    { Type: "volume", Name: "0123", Source: "", Destination: "/data", RW: true },
    { Type: "tmpfs", Source: "", Destination: "/tmp", RW: true },
  ];
  const replies = new Map<string, unknown>([
    ["/containers/json?all=1", [{ Id: "1", Names: ["/db"], State: "exited", Labels: null, Mounts }]],
    ["/volumes", { Volumes: [{ Name: "0123", Driver: "local", Mountpoint: "/volumes/0123" }] }],
  ]);
  const server = createServer(({ url = "" }, response) =>
    response.writeHead(replies.has(url) ? 200 : 500).end(JSON.stringify(replies.get(url))),
  );
  const api = new EngineApi(join(temporaryDir(t), "engine.sock"));
  assert.deepEqual(await engineMounts(api), [], "the engine is not installed");
  await once(server.listen(api.socketPath), "listening");
  t.after(() => server.close().closeAllConnections());

  const mounts = [
    { source: "/srv/conf", volume: undefined, target: "/conf", isReadOnly: true },
    { source: "/volumes/0123", volume: "0123", target: "/data", isReadOnly: false },
  ];
  assert.deepEqual(await engineMounts(api), [
    { name: "db", engine: "docker", isRunning: false, labels: {}, mounts },
  ]);
  replies.clear();
  await assert.rejects(engineMounts(api), { code: "ENGINE" });
});
