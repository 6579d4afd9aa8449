import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { programOf } from "../../src/containers/index.ts";
import { imageLabel } from "../../src/core/index.ts";
import { EngineApi, engineWriters } from "../../src/engines/index.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";

test("finds the containers that write to a volume or directory, and what they run", async (t) => {
  const dir = temporaryDir(t);
  const volume = { Type: "volume", Name: "data", Source: "", Destination: "/data", RW: true };
  const inspected = (Name: string, Config: object) => ({
    Name,
    Config: { Image: "postgres:17", Entrypoint: ["init", "-v"], Cmd: ["postgres"], Tty: false, ...Config },
  });
  const replies: Readonly<Record<string, unknown>> = {
    "/containers/json": [
      { Id: "docker", Mounts: [volume] },
      { Id: "podman", Mounts: [{ Type: "bind", Source: dir, Destination: "/data", RW: true }] },
      { Id: "shipped", Mounts: [volume] },
      { Id: "exited", Mounts: [volume] },
      { Id: "reader", Mounts: [{ ...volume, RW: false }] },
      { Id: "stateless", Mounts: null },
    ],
    "/volumes": { Volumes: [{ Name: "data", Driver: "local", Mountpoint: "/volumes/data", Options: null }] },
    "/containers/docker/json": inspected("/docker", {}),
    "/containers/podman/json": inspected("podman", {
      Image: "docker.io/library/postgres",
      Entrypoint: "init -v",
    }),
    "/containers/shipped/json": inspected("/shipped", {
      Image: "weft.local/shipped:0123",
      Labels: { [imageLabel]: "weft.local/postgres:latest" },
    }),
    "/containers/reader/json": inspected("/reader", {}),
  };
  const server = createServer(({ url = "" }, response) =>
    response.writeHead(url in replies ? 200 : 404).end(JSON.stringify(replies[url])),
  );
  const socket = join(dir, "engine.sock");
  await once(server.listen(socket), "listening");
  t.after(() => server.close().closeAllConnections());

  const writers = await engineWriters(() => new EngineApi(socket))(["/volumes/data", dir]);
  const postgres = programOf({ Image: "postgres", Rootfs: "", Args: ["init", "-v", "postgres"] });
  assert.deepEqual(
    writers.map(({ name, program, locations }) => [name, program, locations]),
    [
      ["docker", postgres, ["/volumes/data"]],
      ["podman", postgres, [dir]],
      ["shipped", postgres, ["/volumes/data"]],
    ],
  );
});
