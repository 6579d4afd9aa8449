import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ZodError } from "zod";
import {
  EngineApi,
  findContainer,
  inspectContainer,
  listContainers,
  writableLayerBytes,
} from "../../src/engines/index.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";
import { FakeEngine } from "./fake-engine.ts";

async function fakeEngine(t: TestContext) {
  const engine = new FakeEngine("/no/plugin");
  const api = new EngineApi(join(temporaryDir(t), "engine.sock"));
  await engine.listen(api.socketPath);
  t.after(() => engine.close());
  return { engine, api };
}

const mount = { Type: "bind", Source: "/srv/db", Destination: "/data", RW: true };

test("reads null and missing lists and maps as empty", async (t) => {
  const { engine, api } = await fakeEngine(t);
  engine.listed = [{ Names: null, Labels: null, Mounts: null, Ports: null }, {}];
  const empty = { Names: [], Labels: {}, Mounts: [], Ports: [] };
  assert.deepEqual(await listContainers(api, ["Names", "Labels", "Mounts", "Ports"]), [empty, empty]);
});

test("ignores an odd field unless the caller reads it", async (t) => {
  const { engine, api } = await fakeEngine(t);
  engine.listed = [{ Names: ["/dns"], Mounts: [mount], Ports: [{ PublicPort: 53, Type: "tcp,udp" }] }];
  assert.deepEqual(await listContainers(api, ["Names", "Mounts"]), [{ Names: ["dns"], Mounts: [mount] }]);
  await assert.rejects(listContainers(api, ["Ports"]), ZodError);
});

test("rejects malformed mounts instead of reporting none", async (t) => {
  const { engine, api } = await fakeEngine(t);
  for (const Mounts of ["", {}, [null], [{ ...mount, RW: undefined }], [{ ...mount, Source: null }]]) {
    engine.listed = [{ Mounts: [mount] }, { Mounts }];
    await assert.rejects(listContainers(api, ["Mounts"]), ZodError);
  }
});

test("gives Docker's and Podman's names and commands one form", async (t) => {
  const { engine, api } = await fakeEngine(t);
  const Config = { Image: "postgres", Entrypoint: ["init"], Cmd: [], Labels: {}, Tty: false };
  engine.containers.set("docker", { Name: "/db", Config: { ...Config, Cmd: null } });
  engine.containers.set("podman", { Name: "db", Config: { ...Config, Entrypoint: "init", Labels: null } });
  for (const id of engine.containers.keys())
    assert.deepEqual(await inspectContainer(api, id, ["Name", "Config"]), { Name: "db", Config });
});

test("a missing container is an error only if it must exist", async (t) => {
  const { api } = await fakeEngine(t);
  assert.equal(await findContainer(api, "gone", ["State"]), undefined);
  await assert.rejects(inspectContainer(api, "gone", ["State"]), { code: "ENGINE" });
});

test("a container that is removed while it is measured has no size, and other failures are errors", async () => {
  const engineWith = (listed) => ({
    get: async (path) => (path.includes("size=1") ? Promise.reject(new Error("no snapshot")) : listed),
  });
  for (const listed of [[], [{ State: "removing" }], [{ State: "dead" }]])
    assert.equal(await writableLayerBytes(engineWith(listed), "c1"), 0);
  await assert.rejects(writableLayerBytes(engineWith([{ State: "running" }]), "c1"), /no snapshot/);
});
