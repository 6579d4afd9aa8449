import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { shortId, taskLabel } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { EngineExecutor, FinishedContainers } from "../../../src/services/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { emptyArchive } from "../shipping/sample-image.ts";
import { taskRecord } from "./agent-fixture.ts";

const { signal } = new AbortController();
const withImage = (Image: string) => ({
  Container: { Command: { Image }, Networks: [{ Network: "front" }] },
});
const task = taskRecord({}, withImage("box"));
const listed = [{ Id: "c1", Names: [`/web.1.${shortId(task.id)}`], Labels: { [taskLabel]: task.id } }];
const inspected = (State: object) => ({
  Id: "c1",
  Image: "i1",
  Config: { Image: "box", Tty: true },
  State: {
    Running: true,
    Pid: 4_194_304,
    Status: "running",
    ExitCode: 0,
    OOMKilled: false,
    FinishedAt: "0001-01-01T00:00:00Z",
    ...State,
  },
});

/**
 * Returns an executor backed by a fake Podman. `replies` is keyed by method and path. A numeric reply is sent
 * as an HTTP error status. Requests that are not listed get `{}`.
 */
async function podmanWith(t: TestContext, replies: Readonly<Record<string, unknown>>) {
  const requests: string[] = [];
  const server = createServer(({ method, url = "" }, response) => {
    requests.push(`${method} ${decodeURIComponent(url)}`);
    const reply = replies[`${method} ${url.split("?")[0]}`] ?? {};
    if (typeof reply === "number") response.writeHead(reply).end('{"message":"no"}');
    else response.end(typeof reply === "string" ? reply : JSON.stringify(reply));
  });
  server.on("upgrade", ({ method, url }, connection) => {
    requests.push(`${method} ${url}`);
    connection.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    connection.resume().end(replies[`${method} ${url}`]);
  });
  const podmanSocket = join(temporaryDir(t), "podman.sock");
  await once(server.listen(podmanSocket), "listening");
  t.after(() => server.close().closeAllConnections());
  return { requests, executor: executorAt(podmanSocket, join(temporaryDir(t), "finished"), temporaryDir(t)) };
}

function executorAt(podmanSocket: string, finishedDir = "/not/there", dir = ""): EngineExecutor {
  // Only these members are used.
  const engines = {
    podmanSocket,
    hasUnlimitedLogs: async () => false,
    added: async () => [{ api: { name: "Podman" }, dir }],
  };
  const controller = { sandboxes: () => [], own: () => new MemoryStore() };
  const finished = new FinishedContainers(finishedDir, { sleep: async () => {} });
  return new EngineExecutor(engines, controller, { tryMount: async () => {} }, finished);
}

const exited = (more = {}) => ({
  "GET /containers/json": listed,
  "GET /containers/c1/json": { ...inspected({ Running: false, Status: "exited", ExitCode: 3 }), ...more },
  "GET /v4.0.0/libpod/containers/c1/logs": "\x01\0\0\0\0\0\0\x08T1 \u00e9ne\n",
});

test("a finished task loses its container, but keeps its result and log until it is removed", async (t) => {
  const replies = exited();
  const { executor, requests } = await podmanWith(t, replies);
  await (await executor.find(task.id)).discardFiles(signal);
  assert.equal(requests.at(-1), "DELETE /containers/c1?force=1&v=1");

  replies["GET /containers/json"] = [];
  const saved = await executor.find(task.id);
  assert.deepEqual([await executor.tasks(), saved.pid, await saved.wait(signal)], [[task.id], undefined, 3]);
  assert.deepEqual((await Array.fromAsync(saved.output({ follow: false }, signal))).flat(), [
    { time: "T1", stream: "stdout", text: Buffer.from("\u00e9ne\n") },
  ]);
  await saved.remove();
  assert.deepEqual([await executor.tasks(), await executor.find(task.id)], [[], undefined]);
});

test("a small container guards its named volumes, unless an anonymous one has files", async (t) => {
  const Source = temporaryDir(t);
  writeFileSync(join(Source, "file"), "");
  const volume = (Name) => ({ Type: "volume", Name, Source, Destination: `/${Name}`, RW: true });
  for (const [Mounts, SizeRw, expected] of [
    [[volume("data")], 1000, true],
    [[volume("data")], 20e6, false],
    [[volume("data"), volume("a".repeat(64))], 1000, false],
    [[], 1000, false],
  ]) {
    const replies = { ...exited({ Mounts }), "GET /containers/json": [{ ...listed[0], SizeRw }] };
    const { executor } = await podmanWith(t, replies);
    assert.equal(await (await executor.find(task.id)).guardsVolumes(), expected);
  }
});

test("refuses to load an image that can't fit on the engine's disk", async (t) => {
  const { executor, requests } = await podmanWith(t, {
    "GET /images/docker.io/library/big:latest/json": 404,
  });
  const archive = emptyArchive(1e15);
  await assert.rejects(executor.pull("big", undefined, signal, archive), /not enough disk space/);
  assert.ok(requests.every((request) => request.startsWith("GET ")));
});

test("without Docker or Podman, the task list is empty and starting a task fails", async () => {
  const executor = executorAt("/not/there");
  assert.deepEqual([await executor.tasks(), await executor.find(task.id)], [[], undefined]);
  await assert.rejects(executor.start(task), { code: "ENGINE_NOT_FOUND" });
});

for (const [Name, pulled] of [
  ["box", "box:latest"],
  ["host:5000/box", "host:5000/box:latest"],
  ["box:1", "box:1"],
] as const)
  test(`pulls missing image ${Name} as ${pulled}`, async (t) => {
    const { executor, requests } = await podmanWith(t, {
      [`GET /images/${Name}/json`]: 404,
      "GET /images/json": [],
      "POST /containers/create": { Id: "c1" },
    });
    await executor.pull(Name, undefined, signal);
    await executor.start(taskRecord({}, withImage(Name)));
    assert.deepEqual(
      requests.filter((request) => request.startsWith("POST")),
      [
        `POST /images/create?fromImage=${pulled}`,
        "POST /containers/create?name=web.1",
        "POST /containers/c1/start",
      ],
    );
  });

test("reports why a pull failed, even if it fails mid-stream", async (t) => {
  for (const reply of [500, '{"status":"pulling"}\n{"error":"no"}\n']) {
    const { executor } = await podmanWith(t, {
      "GET /images/box/json": 404,
      "GET /images/json": [],
      "POST /images/create": reply,
    });
    await assert.rejects(executor.pull("box", undefined, signal), {
      code: "ENGINE",
      message: "cannot pull image box: no",
    });
  }
});

test("removes a container that fails to start", async (t) => {
  const { executor, requests } = await podmanWith(t, {
    "POST /containers/create": { Id: "c1" },
    "POST /containers/c1/start": 500,
  });
  await assert.rejects(executor.start(task), /Podman rejected POST \/containers\/c1\/start: no/);
  assert.deepEqual([requests.length, requests.at(-1)], [3, "DELETE /containers/c1?force=1&v=1"]);
});

test("supports exec, logs and stop on a running Podman container", async (t) => {
  const { executor, requests } = await podmanWith(t, {
    "GET /containers/json": listed,
    "GET /containers/c1/json": inspected({ OOMKilled: true }),
    "GET /v4.0.0/libpod/images/i1/json": { Healthcheck: { Test: ["CMD", "check"] } },
    "POST /containers/c1/wait": { StatusCode: 3 },
    "POST /containers/c1/exec": { Id: "e1" },
    "POST /exec/e1/start": "\x02\0\0\0\0\0\0\x04sick",
    "GET /exec/e1/json": { Running: false, Pid: 0, ExitCode: 7 },
    "GET /v4.0.0/libpod/containers/c1/logs": "\x01\0\0\0\0\0\0\x07T1 one\n",
  });
  const container = (await executor.find(task.id)) ?? assert.fail();
  assert.ok(requests[0]?.includes(`"weft.task=${task.id}"`));
  assert.deepEqual(
    [container.pid, container.health?.Args, container.endpoints()],
    [4_194_304, ["check"], []],
  );
  assert.deepEqual([await container.wait(signal), await container.wasOomKilled()], [3, true]);
  const output: string[] = [];
  const onOutput = (chunk: Uint8Array) => output.push(String(chunk));
  assert.equal(await container.exec(["check"], signal, onOutput, () => {}), 7);
  assert.deepEqual(output, ["sick"]);
  const request = {
    id: task.id,
    service: task.service,
    manager: task.id,
    tail: 5,
    since: 1500,
    follow: true,
  };
  assert.deepEqual((await Array.fromAsync(container.output(request, signal))).flat(), [
    { time: "T1", stream: "stdout", text: Buffer.from("one\n") },
  ]);
  await container.stop(signal);
  await container.remove();
  assert.deepEqual(requests.slice(-4), [
    "GET /exec/e1/json",
    "GET /v4.0.0/libpod/containers/c1/logs?stdout=1&stderr=1&timestamps=1&follow=true",
    "POST /containers/c1/stop",
    "DELETE /containers/c1?force=1&v=1",
  ]);
});

test("waiting on a stopped container returns its exit code, or null if it never ran", async (t) => {
  for (const [Status, expected] of [
    ["exited", 4],
    ["created", null],
  ] as const) {
    const { executor, requests } = await podmanWith(t, {
      "GET /containers/json": listed,
      "GET /containers/c1/json": inspected({ Running: false, Status, ExitCode: 4 }),
    });
    const container = (await executor.find(task.id)) ?? assert.fail();
    await container.stop(signal);
    assert.deepEqual(
      [container.pid, await container.wait(signal), requests.length],
      [undefined, expected, 2],
    );
  }
});

test("rejects a volume that already exists in the engine with different options", async (t) => {
  const Options = { type: "tmpfs", device: "tmpfs" };
  const volume = { Name: "data", Options, Labels: {} };
  for (const [found, expected] of [
    [{ ...Options, SIZE: "0" }, /^started$/],
    [
      null,
      /different options\. Choose another name, or delete the volume and its data with podman volume rm data/,
    ],
  ] as const) {
    const { executor } = await podmanWith(t, {
      "POST /volumes/create": { Options: found },
      "POST /containers/create": { Id: "c1" },
    });
    assert.match(await executor.prepareVolume(volume).then(() => "started", String), expected);
  }
});

test("lists the volumes of an exited container, and tells the anonymous ones by their names", async (t) => {
  const mount = (Type: string, Name: string, Destination: string) => ({
    Type,
    Name,
    Destination,
    Source: "/disk",
    RW: true,
  });
  const Mounts = [
    mount("volume", "a".repeat(64), "/data/"),
    mount("volume", "named", "/named"),
    mount("volume", "b".repeat(64), "/sys/fs/cgroup"),
    mount("bind", "", "/etc/app"),
  ];
  const { executor } = await podmanWith(t, {
    "GET /containers/json": listed,
    "GET /containers/c1/json": { ...inspected({ Running: false }), Mounts },
  });
  assert.deepEqual((await executor.find(task.id))?.volumes(), [
    { target: "/data", directory: "/disk", isAnonymous: true },
    { target: "/named", directory: "/disk", isAnonymous: false },
  ]);
});

test("creates no container on an engine that would ignore its subpath", async (t) => {
  const { executor, requests } = await podmanWith(t, { "GET /version": { Version: "5.8.0" } });
  const Mounts = [{ Type: "volume" as const, Source: "data", Target: "/a", Subpath: "a" }];
  const mounting = taskRecord({}, { Container: { Command: { Image: "box", Mounts } } });
  await assert.rejects(executor.start(mounting), /needs Podman 6 or later/);
  assert.deepEqual(requests, ["GET /version"]);
});
