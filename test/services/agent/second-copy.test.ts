// The node's side of the storage rules, with the managers' checks out of the way.

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { programOf, type Writer } from "../../../src/containers/index.ts";
import { multipleWritersLabel, taskLabel } from "../../../src/core/index.ts";
import { surveyNode } from "../../../src/services/agent/storage-survey.ts";
import { Services } from "../../../src/services/index.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { specWith, volume } from "../manager/stateful-world.ts";

const db = specWith("db", [volume()]);
const old: Writer = {
  name: "old",
  program: programOf({ Image: "db:0", Rootfs: "", Args: ["serve"] }),
  labels: {},
  locations: ["data"],
};

async function nextTo(other: Writer) {
  const fixture = await ServiceFixture.create(1);
  const { containers } = fixture.host(1);
  containers.images.set("db:1", { Entrypoint: [], Cmd: ["serve"], Volumes: [] });
  containers.foreign.add(other);
  const services = Services.of(fixture.manager);
  await fixture.cluster.during(services.create(db));
  await fixture.pass(3);
  const failures = () => services.tasks().filter(({ status }) => status.state === "rejected");
  return { fixture, containers, failures };
}

test("a node rejects a task that would be a second copy, until the first one has stopped", async () => {
  const { fixture, containers, failures } = await nextTo(old);
  assert.deepEqual(fixture.counts(), [0]);
  assert.match(
    failures()[0]?.status.message ?? "",
    /^container old is writing to data with the same command/,
  );
  containers.foreign.clear();
  await fixture.pass(6);
  assert.deepEqual(fixture.counts(), [1]);
});

test("a task waits for a copy that is being stopped, instead of failing", async () => {
  const { fixture, containers, failures } = await nextTo({ ...old, labels: { [taskLabel]: "0".repeat(64) } });
  assert.deepEqual(fixture.counts(), [0]);
  containers.foreign.clear();
  await fixture.pass(1);
  assert.deepEqual([fixture.counts(), failures()], [[1], []]);
});

test("a survey describes host paths, and names only the writers that the managers can't know", async (t) => {
  const root = temporaryDir(t);
  const [empty, file] = [join(root, "empty"), join(root, "file")];
  mkdirSync(empty);
  writeFileSync(file, "");
  const labels = [{}, { [taskLabel]: "1" }, { [multipleWritersLabel]: "true" }];
  const writersOf = async () =>
    labels.map((one, at) => ({ ...old, name: `c${at}`, labels: one, locations: [root] }));
  const executors = { runtime: {}, engine: { isAdded: false } } as Parameters<typeof surveyNode>[0]; // paths need no executor
  const sources = [root, empty, file, join(root, "missing")];
  const items = await surveyNode(executors, { writersOf }, { sources, images: [] });
  assert.deepEqual(
    items.map(
      (item) => item.Kind === "storage" && [item.Source, item.Content, item.Writers.map(({ name }) => name)],
    ),
    [
      [root, "data", ["c0"]],
      [empty, "empty", []],
      [file, "file", []],
    ],
  );
});
