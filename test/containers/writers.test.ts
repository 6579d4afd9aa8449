import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { CommandConfig, Mount } from "../../src/api/index.ts";
import {
  type Candidate,
  candidateOf,
  locationOf,
  overlapsAny,
  programOf,
  programsOf,
  runtimeWriters,
  type Writer,
  WriterGuard,
  type WriterSource,
} from "../../src/containers/index.ts";
import { multipleWritersLabel, taskLabel } from "../../src/core/index.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";
import { TestClock } from "../network/cnm/deterministic.ts";
import { containerTest, withCommand } from "./container-fixture.ts";

const image = { Entrypoint: ["entrypoint.sh"], Cmd: ["postgres"] };
const program = (fields = {}) => programOf(CommandConfig.parse({ Image: "postgres:17", ...fields }), image);

test("gives storage the same location under every name", async (t) => {
  const root = temporaryDir(t);
  const [dir, link, file] = [join(root, "dir"), join(root, "link"), join(root, "file")];
  mkdirSync(dir);
  symlinkSync(dir, link);
  writeFileSync(file, "");
  const bind = (Source: string) => locationOf({ Type: "bind", Source }, []);
  const volume = (Options = {}, Mountpoint = "/elsewhere") =>
    locationOf({ Type: "volume", Source: "data" }, [{ Name: "data", Options, Mountpoint }]);

  const aliases = [
    bind(link),
    bind(`${dir}/`),
    volume({}, dir),
    volume({ type: "none", o: "bind", device: link }),
  ];
  assert.deepEqual(new Set(await Promise.all(aliases)), new Set([dir]));
  assert.equal(await volume({ type: "nfs", o: "password=x,addr=nas", device: ":/export" }), "nas:/export");
  for (const none of [bind(file), bind(join(root, "missing")), volume({ type: "tmpfs", device: "tmpfs" })])
    assert.equal(await none, undefined);
});

const data = Mount.parse({ Type: "volume", Source: "data", Target: "/data" });
const running: Writer = { name: "first", program: program(), labels: {}, locations: ["/volumes/data"] };
const candidate: Candidate = {
  name: "second",
  programs: programsOf({ Image: "postgres:17", Rootfs: "", Args: [] }, image),
  labels: {},
  mounts: [data],
  volumes: async () =>
    ["data", "other"].map((Name) => ({ Name, Options: {}, Mountpoint: `/volumes/${Name}` })),
};
const listing =
  (writers: readonly Writer[]): WriterSource =>
  async (wanted) =>
    writers.filter(({ locations }) => locations.some((one) => overlapsAny(one, wanted)));
const optIn = { labels: { [multipleWritersLabel]: "true" } };
const task = { labels: { [taskLabel]: "1" } };

const cases: Readonly<Record<string, readonly [Partial<Candidate>, Partial<Writer>, "starts" | "refuses"]>> =
  {
    "a second copy": [{}, {}, "refuses"],
    "a second copy of a task": [{}, task, "refuses"],
    "another command": [{}, { program: program({ Args: ["psql"] }) }, "starts"],
    "a copy of a container that was given only options": [
      {},
      { program: programOf({ Rootfs: "", Entrypoint: image.Entrypoint, Args: ["-c", "port=1"] }) },
      "refuses",
    ],
    "a copy in a directory of the volume": [{}, { locations: ["/volumes/data/17"] }, "refuses"],
    "a copy in a directory that contains the volume": [{}, { locations: ["/"] }, "refuses"],
    "a copy in a directory with a longer name": [{}, { locations: ["/volumes/data2"] }, "starts"],
    "a copy on another volume": [{ mounts: [{ ...data, Source: "other" }] }, {}, "starts"],
    "a read-only copy": [
      {
        mounts: [
          { ...data, ReadOnly: true },
          { ...data, Source: "other" },
        ],
      },
      {},
      "starts",
    ],
    "a copy with the opt-in": [optIn, {}, "starts"],
    "a copy of a container with the opt-in": [{}, optIn, "starts"],
    "an approved replica next to a task": [{ sharesWith: (id) => id === "1" }, task, "starts"],
    "an approved replica next to another container": [{ sharesWith: (id) => id === "1" }, {}, "refuses"],
    "a container that is waiting to restart": [{ name: "first" }, {}, "starts"],
  };
for (const [what, [own, other, outcome]] of Object.entries(cases))
  test(`${outcome} ${what}`, async () => {
    const guard = new WriterGuard([listing([]), listing([{ ...running, ...other }])], new TestClock());
    const started = guard.start({ ...candidate, ...own }, async () => "started");
    if (outcome === "starts") assert.equal(await started, "started");
    else
      await assert.rejects(started, {
        code: "VOLUME_IN_USE",
        message: /^container first is writing to data/,
      });
  });

test("starts only one of two copies that race", async () => {
  const writers: Writer[] = [];
  const guard = new WriterGuard([listing(writers)], new TestClock());
  const start = (name: string) =>
    guard.start({ ...candidate, name }, async () => writers.push({ ...running, name }));
  const results = await Promise.allSettled([start("a"), start("b")]);
  assert.deepEqual(
    results.map(({ status }) => status),
    ["fulfilled", "rejected"],
  );
});

test("an engine that fails or hangs neither blocks a start nor hides another engine's containers", async () => {
  const broken: readonly WriterSource[] = [
    () => Promise.reject(new Error("down")),
    () => new Promise(() => {}),
  ];
  const clock = { sleep: () => new Promise<void>((resolve) => setImmediate(resolve)) };
  assert.equal(await new WriterGuard(broken, clock).start(candidate, async () => "started"), "started");
  const guard = new WriterGuard([...broken, listing([running])], clock);
  await assert.rejects(guard.start(candidate, assert.fail), { code: "VOLUME_IN_USE" });
});

containerTest(
  "a container that is waiting to restart counts as a writer, unlike a stopped one",
  async (fixture) => {
    const config = withCommand("db", { Command: { Args: ["postgres"], Mounts: [data] } });
    await fixture.manager.createContainer(config, { start: false });
    const stopped = fixture.record("db");
    const source = runtimeWriters(
      () => [stopped, { ...stopped, name: "restarting", restarting: true }],
      candidate.volumes,
    );
    assert.deepEqual(
      (await source(["/volumes/data/nested"])).map(({ name }) => name),
      ["restarting"],
    );
  },
);

containerTest("weft run with only options is a copy of the image's default command", async (fixture) => {
  const Command = { Entrypoint: image.Entrypoint, Args: ["-c", "port=1"], Mounts: [data] };
  await fixture.manager.createContainer(withCommand("db", { Command }), { start: false });
  assert.ok(candidateOf(fixture.record("db"), image, candidate.volumes)?.programs.includes(running.program));
});
