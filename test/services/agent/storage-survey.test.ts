import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { multipleWritersLabel, taskLabel } from "../../../src/core/index.ts";
import type { Executors } from "../../../src/services/agent/executor.ts";
import { surveyNode } from "../../../src/services/agent/storage-survey.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

test("a survey describes host paths, and names only the writers that the managers can't know", async (t) => {
  const root = temporaryDir(t);
  const [empty, file] = [join(root, "empty"), join(root, "file")];
  mkdirSync(empty);
  writeFileSync(file, "");
  const labels = [{}, { [taskLabel]: "1" }, { [multipleWritersLabel]: "true" }];
  const writersOf = async () =>
    labels.map((one, at) => ({ program: "", name: `c${at}`, labels: one, locations: [root] }));
  const executors = { runtime: {}, engine: { isAdded: false } } as Executors; // paths need no executor
  const sources = [root, empty, file, join(root, "missing")];
  const items = await surveyNode(executors, { writersOf }, { sources, images: [] });
  assert.deepEqual(
    items.map(
      (item) =>
        item.Kind === "storage" && [
          item.Source,
          item.Backing,
          item.IsEmpty,
          item.Writers.map(({ name }) => name),
        ],
    ),
    [
      [root, "directory", false, ["c0"]],
      [empty, "directory", true, ["c0"]],
      [file, "disposable", false, []],
    ],
  );
});

test("describes same-named volumes in Docker and the built-in runtime separately", async (t) => {
  const [empty, full] = [temporaryDir(t), temporaryDir(t)];
  writeFileSync(join(full, "rows"), "");
  const having = (Engine: string, Mountpoint: string) => async () =>
    ["data", "other"].map((Name) => ({ Name, Labels: {}, Options: {}, Engine, Driver: "local", Mountpoint }));
  const executors = {
    runtime: { volumes: having("weft", full) },
    engine: { isAdded: true, volumes: having("docker", empty) },
  } as unknown as Executors; // only these members are used
  const items = await surveyNode(executors, { writersOf: async () => [] }, { sources: ["data"], images: [] });
  assert.deepEqual(
    items.map((item) => item.Kind === "storage" && [item.Engine, item.RunsImages, item.IsEmpty]),
    [
      ["docker", true, true],
      ["weft", false, false],
    ],
  );
});
