import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { imageIn, type Survey } from "../../../src/services/model/survey.ts";

/** Returns the response of a node that has one image. */
function nodeWith(Name: string, Volumes: string[]): Survey["responses"][number] {
  const items = [{ Kind: "image" as const, Name, Entrypoint: [], Cmd: [], Volumes }];
  return { node: newId(systemRandom), hostname: "host", items, failure: undefined };
}

test("one node cannot hide a VOLUME that another node reports for the same image", () => {
  const reports = [nodeWith("db:2", []), nodeWith("db:2", ["/data"]), nodeWith("db:1", ["/old"])];
  for (const responses of [reports, reports.toReversed()])
    assert.deepEqual(imageIn({ claims: new Map(), responses }, "db:2", "db:1")?.Volumes, ["/data"]);
});
