import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { copiesOf, imageIn, type Survey } from "../../../src/services/storage/survey.ts";
import { specOf } from "./storage-world.ts";

/** Returns the response of a node that has one image. */
function nodeWith(Name: string, Volumes: string[]): Survey["responses"][number] {
  const items = [{ Kind: "image" as const, Name, Entrypoint: [], Cmd: [], Volumes }];
  return { node: newId(systemRandom), hostname: "host", items, failure: undefined };
}

test("one node cannot hide a VOLUME that another node reports for the same image", () => {
  const reports = [nodeWith("db:2", []), nodeWith("db:2", ["/data"]), nodeWith("db:1", ["/old"])];
  for (const responses of [reports, reports.toReversed()])
    assert.deepEqual(imageIn({ images: new Map(), responses }, "db:2")?.Volumes, ["/data"]);
});

test("a service sees only the volumes of the engine that runs it", () => {
  const copy = { Kind: "storage", Source: "data", Backing: "local", IsEmpty: false, Writers: [] } as const;
  const items = [
    { ...copy, Engine: "podman", RunsImages: true },
    { ...copy, Engine: "weft", RunsImages: false },
    { ...copy, Engine: "docker", RunsImages: false },
  ];
  const survey = { responses: [{ ...nodeWith("db", []), items }] };
  const withImage = specOf("db", {});
  const withRootfs = { ...withImage, Container: { Command: { Rootfs: "/" } } };
  assert.deepEqual(
    [{ spec: withImage }, { spec: withRootfs }, undefined].map((service) =>
      copiesOf(survey, "data", service).map(({ Engine }) => Engine),
    ),
    [["podman"], ["weft"], ["podman", "weft"]],
  );
});
