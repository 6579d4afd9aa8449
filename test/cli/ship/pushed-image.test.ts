import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { PushEndpoint } from "../../../src/cli/ship/push-endpoint.ts";
import { isPushFaster, pushImage } from "../../../src/cli/ship/pushed-image.ts";
import { digestOf } from "../../containers/images/crafted-image.ts";
import { scratchDir } from "../../services/shipping/sample-image.ts";

const [base, top] = [randomBytes(100_000), Buffer.from("top")];
const Layers = [base, top].map(digestOf);
const stored = new Set([digestOf(base)]);
const Created = "2026-01-01T00:00:00Z";

const imageOf = (fields = {}, layers = [base, top]) => ({
  blobs: layers.map((layer) => gzipSync(layer)),
  config: Buffer.from(
    JSON.stringify({
      os: "linux",
      architecture: "amd64",
      created: Created,
      rootfs: { diff_ids: layers.map(digestOf) },
      ...fields,
    }),
  ),
});
const image = imageOf();
const inClassic = { Id: digestOf(image.config), RootFS: { Layers } };
const inContainerd = {
  Id: digestOf(top),
  Descriptor: {},
  Architecture: "amd64",
  Created,
  RootFS: { Layers },
};

/** An engine that pushes `images`, and asks about each blob unless it is `unknown`. */
function engineWith(images, unknown = []) {
  const work = { pushes: 0, sent: [] };
  async function push(_name, target) {
    const url = `http://${target.replace("/", "/v2/").replace(/:latest$/, "")}`;
    work.pushes++;
    for (const { blobs, config } of images) {
      for (const body of [...blobs, config]) {
        const digest = digestOf(body);
        if (!unknown.includes(body) && (await fetch(`${url}/blobs/${digest}`, { method: "HEAD" })).ok)
          continue;
        const started = await fetch(`${url}/blobs/uploads/`, { method: "POST" });
        const location = new URL(started.headers.get("location"), url);
        await fetch(location, { method: "PATCH", body });
        await fetch(`${location}?digest=${digest}`, { method: "PUT" });
        work.sent.push(body);
      }
      const descriptor = (blob) => ({ digest: digestOf(blob) });
      const body = JSON.stringify({ config: descriptor(config), layers: blobs.map(descriptor) });
      await fetch(`${url}/manifests/latest`, { method: "PUT", body });
    }
    return true;
  }
  return { push, work };
}

test("gets a new layer and the config in one push from the classic store", async (t) => {
  const engine = engineWith([image], [image.blobs[1]]);
  const { id, files } = await pushImage(engine, "app", inClassic, stored, scratchDir(t));
  assert.deepEqual(engine.work, { pushes: 1, sent: [image.blobs[1], image.config] });
  assert.deepEqual([id, [...files.keys()]], [inClassic.Id, [digestOf(top)]]);
  assert.deepEqual(gunzipSync(readFileSync(files.get(digestOf(top)))), top);
});

test("finds the image among attestations in the containerd store, and never gets a stored layer", async (t) => {
  const attestation = imageOf({ os: "unknown" }, [Buffer.from("sbom"), Buffer.from("provenance")]);
  const engine = engineWith([attestation, image]);
  const { id, files } = await pushImage(engine, "app", inContainerd, stored, scratchDir(t));
  assert.deepEqual([id, engine.work.pushes], [digestOf(image.config), 2]);
  assert.ok(!engine.work.sent.includes(image.blobs[0]));
  assert.deepEqual(gunzipSync(readFileSync(files.get(digestOf(top)))), top);
});

test("accepts no other image from whoever reaches the port", async (t) => {
  const others = [imageOf({ config: { Cmd: ["other"] } }), imageOf({}, [base, Buffer.from("other")])];
  for (const local of [inClassic, inContainerd])
    assert.equal(await pushImage(engineWith(others), "app", local, stored, scratchDir(t)), undefined);
});

test("exports a mostly new image, unless the engine has its layers compressed", () => {
  const isPushed = (local, Size) => isPushFaster({ ...local, Size: 500e6 }, [{ Digest: Layers[0], Size }]);
  assert.deepEqual(
    [isPushed(inClassic, 3e6), isPushed(inClassic, 150e6), isPushed(inContainerd, 0)],
    [false, true, true],
  );
});

test("gives up on an engine that can't push", async (t) => {
  assert.equal(
    await pushImage({ push: async () => false }, "app", inClassic, stored, scratchDir(t)),
    undefined,
  );
});

test("stops waiting for an engine that never connects", async (t) => {
  using endpoint = await PushEndpoint.open(scratchDir(t));
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const aborted = once(endpoint.unlessReached(2000), "abort");
  t.mock.timers.tick(2000);
  assert.equal((await aborted)[0].type, "abort");
});
