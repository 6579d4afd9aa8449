import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import type { z } from "zod";
import { MemoryStore } from "../../src/core/store/index.ts";
import { EngineApi, EngineTaskImages } from "../../src/engines/index.ts";
import { emptyArchive } from "../services/shipping/sample-image.ts";

const name = "example.org/app:1";
const image = { Id: "sha256:a1", RepoTags: [name], ParentId: "" };
type Responses = Record<string, unknown>;

/**
 * Pulls an image from a fake engine, runs garbage collection, and returns the DELETE requests. `before` and
 * `after` override the engine's responses before and after the pull.
 */
async function deletions(t: TestContext, before: Responses, after: Responses): Promise<readonly unknown[]> {
  const api = new EngineApi("/not/there");
  const responses: Responses = { "/images/json?all=1": [], "/containers/json?all=1": [], ...before };
  for (const method of ["get", "find"] as const)
    t.mock.method(api, method, async (path: string, schema: z.ZodType) =>
      schema.optional().parse(responses[path]),
    );
  t.mock.method(api, "postWithProgress", async () => {
    Object.assign(responses, { [`/images/${name}/json`]: image, "/images/sha256:a1/json": image });
    return "";
  });
  const { mock } = t.mock.method(api, "delete", async () => {});
  const store = new MemoryStore();
  await new EngineTaskImages(api, store).pull(name, undefined, t.signal);
  Object.assign(responses, after);
  for (const unused of await new EngineTaskImages(api, store).unused()) await unused.remove();
  return mock.calls.map(({ arguments: [path] }) => path);
}

test("removes an unused image without force", async (t) => {
  assert.deepEqual(await deletions(t, {}, {}), [`/images/${name}?noprune=1`, "/images/sha256:a1?noprune=1"]);
});

test("keeps a tag that the user has moved to another image", async (t) => {
  assert.deepEqual(await deletions(t, {}, { [`/images/${name}/json`]: { Id: "b2" } }), [
    "/images/sha256:a1?noprune=1",
  ]);
});

for (const [reason, before, after] of [
  ["was already present", { [`/images/${name}/json`]: image, "/images/sha256:a1/json": image }, {}],
  ["was already present under another name", { "/images/json?all=1": [image] }, {}],
  ["the user has tagged", {}, { "/images/sha256:a1/json": { ...image, RepoTags: [name, "mine:1"] } }],
  ["a container uses", {}, { "/containers/json?all=1": [{ ImageID: "a1" }] }],
  ["is the parent of another image", {}, { "/images/json?all=1": [{ Id: "b2", ParentId: image.Id }] }],
] as const)
  test(`keeps an image that ${reason}`, async (t) => {
    assert.deepEqual(await deletions(t, before, after), []);
  });

test("loads a shipped image once, and removes only weft's tag if the user has one too", async (t) => {
  const hex = "a".repeat(64);
  const tag = `weft.local/shipped:${hex}`;
  const api = new EngineApi("/not/there");
  const uploads = t.mock.method(api, "upload", async () => "").mock;
  const deletes = t.mock.method(api, "delete", async () => {}).mock;
  const inspect = () => (uploads.callCount() > 0 ? { ...image, RepoTags: [tag, "mine:1"] } : undefined);
  for (const method of ["get", "find"] as const)
    t.mock.method(api, method, async (path: string, schema: z.ZodType) =>
      schema.optional().parse(path === "/info" ? {} : path.endsWith("?all=1") ? [] : inspect()),
    );
  const images = new EngineTaskImages(api, new MemoryStore());
  for (const service of ["web", "worker"])
    await images.load(`weft.local/${service}:1@sha256:${hex}`, emptyArchive(), t.signal);
  for (const unused of await images.unused()) await unused.remove();
  assert.equal(uploads.callCount(), 1);
  assert.deepEqual(
    deletes.calls.map(({ arguments: [path] }) => path),
    [`/images/${tag}?noprune=1`],
  );
});

/** Loads two images with a common base into a fake engine, and returns how many layers each upload omitted. */
async function omissions(
  t: TestContext,
  { DriverStatus = [], failure }: { DriverStatus?: string[][]; failure?: "removed" | "other" },
) {
  const api = new EngineApi("/not/there");
  const loaded = new Map<string, readonly string[]>();
  const answer = async (path: string, schema: z.ZodType) => {
    const [Id, Layers] = loaded.entries().find(([id]) => path.includes(id)) ?? [];
    return schema.optional().parse(path === "/info" ? { DriverStatus } : Id && { Id, RootFS: { Layers } });
  };
  for (const method of ["get", "find"] as const) t.mock.method(api, method, answer);
  const images = new EngineTaskImages(api, new MemoryStore());
  const omitted: number[] = [];
  for (const id of ["a".repeat(64), "b".repeat(64)]) {
    const layers = ["base", "libraries", id, "same"];
    t.mock.method(api, "upload", async () => {
      if (failure === "removed" && omitted.at(-1)) loaded.clear();
      if (failure && omitted.at(-1)) return '{"error":"invalid diffID"}';
      loaded.set(id, layers);
      return "";
    });
    const read = (options: { omitted: number }) => {
      omitted.push(options.omitted);
      return Object.assign(Readable.from([]), { bytes: 0 });
    };
    await images.load(`weft.local/web:1@sha256:${id}`, async () => ({ layers, read }), t.signal);
  }
  return omitted;
}

test("omits the layers that the engine has on the same parents", async (t) =>
  assert.deepEqual(await omissions(t, {}), [0, 2]));

test("gives Docker's containerd store every layer", async (t) => {
  const DriverStatus = [["driver-type", "io.containerd.snapshotter.v1"]];
  assert.deepEqual(await omissions(t, { DriverStatus }), [0, 0]);
});

test("loads every layer only if the omitted ones have been removed meanwhile", async (t) => {
  assert.deepEqual(await omissions(t, { failure: "removed" }), [0, 2, 0]);
  await assert.rejects(omissions(t, { failure: "other" }), /invalid diffID/);
});
