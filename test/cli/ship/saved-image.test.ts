import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { receiveImage, shippedImageOf } from "../../../src/api/index.ts";
import { BlobStore } from "../../../src/services/index.ts";
import { type AllOperations, sampleNode } from "../../api/fake-service.ts";
import { digestOf, tarOf } from "../../containers/images/crafted-image.ts";
import { scratchDir } from "../../services/shipping/sample-image.ts";
import { weft } from "../cli-fixture.ts";

const script = `#!/bin/sh
echo $1 >> "$PATH/log"
case $1 in image | save) exec /bin/cat "$PATH/$1"; esac
`;
const megabyte = 1024 * 1024;
const [base, v1, v2] = [randomBytes(2 * megabyte), Buffer.from("v1"), Buffer.from("v2")];
const created = "2026-01-01T00:00:00.123456789Z";

type Engine = "classic" | "containerd" | "podman";

/** A fake builder, and a manager whose store outlives each deploy. */
function project(t: TestContext, engine: Engine) {
  const [dir, store] = [scratchDir(t), new BlobStore(scratchDir(t))];
  writeFileSync(join(dir, engine === "podman" ? "podman" : "docker"), script, { mode: 0o755 });
  writeFileSync(join(dir, "Dockerfile"), "");

  function build(layers: readonly Buffer[], config: object) {
    const Layers = layers.map(digestOf);
    const fields = { os: "linux", architecture: "amd64", created, config, rootfs: { diff_ids: Layers } };
    const image = shippedImageOf(Buffer.from(JSON.stringify(fields)));
    const blobs = [
      ...layers.map((layer) => (engine === "containerd" ? gzipSync(layer) : layer)),
      image.config,
    ];
    const files = blobs.map((content) => ({ name: digestOf(content).slice(7), content }));
    const names = files.map(({ name }) => name);
    const content = JSON.stringify([{ Config: names.at(-1), Layers: names.slice(0, -1) }]);
    writeFileSync(join(dir, "save"), tarOf([...files, { name: "manifest.json", content }]));
    // Attestations give every build in the containerd store a new ID.
    const Id = { classic: image.id, podman: image.id.slice(7), containerd: digestOf(randomBytes(8)) }[engine];
    const RepoDigests = engine === "containerd" ? [`app@${Id}`] : [];
    const Config = { Hostname: "", Tty: false, Labels: null, Env: [], ...config };
    const inspected = {
      Id,
      RepoDigests,
      Architecture: "amd64",
      Created: created,
      Config,
      RootFS: { Layers },
    };
    writeFileSync(join(dir, "image"), JSON.stringify([inspected]));
    return image;
  }

  const forget = async () => {
    for (const image of await store.unusedImages()) await image.remove();
  };

  /** Returns the number of exports, and the whole megabytes of temporary files when the deploy was submitted. */
  async function deploy(
    layers: readonly Buffer[],
    { config = {}, flags = "", afterLookup = async () => {} } = {},
  ) {
    const image = build(layers, config);
    const result = { exports: 0, megabytes: 0 };
    const scratch = scratchDir(t);
    const uploads: Promise<unknown>[] = [];
    const pinned = new Set<string | undefined>();
    const service: Partial<AllOperations> = {
      nodes: async () => [{ ...sampleNode, Machine: { Architecture: "amd64", MemoryBytes: 1, Cpus: 1 } }],
      async lookUpImage({ Layers }) {
        const content = store.lookUp(Layers);
        await afterLookup();
        return content;
      },
      uploadImage: () => ({
        peer: "",
        take: (stream) => void uploads.push(receiveImage(stream, (one, fetch) => store.add(one, fetch))),
      }),
      async deployStack(_, { Services }) {
        pinned.add(Services[0]?.Container.Command.Image);
        const files = readdirSync(scratch, { recursive: true, encoding: "utf8" });
        for (const file of files)
          result.megabytes += Math.floor(statSync(join(scratch, file)).size / megabyte);
        return [];
      },
    };
    writeFileSync(join(dir, "log"), "");
    const previous = tmpdir();
    process.env.TMPDIR = scratch;
    const input = `services: { web: { image: app, build: ${dir} } }`;
    const { status, stderr } = await weft(`stack deploy -d -c - ${flags}shop`.split(" "), {
      service,
      input,
      env: { PATH: dir },
    });
    process.env.TMPDIR = previous;
    await Promise.all(uploads);
    assert.deepEqual([status, [...pinned]], [0, [`weft.local/app:latest@${image.id}`]], stderr);
    assert.ok(store.find(image.id));
    result.exports = readFileSync(join(dir, "log"), "utf8").match(/^save$/gm)?.length ?? 0;
    return result;
  }
  return { deploy, forget };
}

for (const engine of ["classic", "containerd", "podman"] as const) {
  test(`${engine}: exports only a changed image, and keeps only its new layers`, async (t) => {
    const { deploy } = project(t, engine);
    assert.deepEqual(await deploy([base, v1]), { exports: 1, megabytes: 2 });
    assert.deepEqual(await deploy([base, v1]), { exports: 0, megabytes: 0 });
    assert.deepEqual(await deploy([base, v1], { flags: "--dry-run " }), { exports: 0, megabytes: 0 });
    assert.deepEqual(await deploy([base, v2]), { exports: 1, megabytes: 0 });
    for (const config of [{ Cmd: ["new"] }, { ExposedPorts: { "80/tcp": {} } }]) {
      assert.deepEqual(await deploy([base, v2], { config }), { exports: 1, megabytes: 0 });
      assert.deepEqual(await deploy([base, v2], { config }), { exports: 0, megabytes: 0 });
    }
  });

  test(`${engine}: ships an image that the manager has removed, even during the deploy`, async (t) => {
    const { deploy, forget } = project(t, engine);
    await deploy([base, v1]);
    await forget();
    assert.equal((await deploy([base, v1])).exports, 1);
    assert.equal((await deploy([base, v1], { afterLookup: forget })).exports, 1);
    assert.equal((await deploy([base, v2], { afterLookup: forget })).exports, 2);
  });
}

test("ships a new layer that is exactly as large as a stored one", async (t) => {
  const { deploy } = project(t, "containerd");
  await deploy([base]);
  assert.equal(
    (await deploy([base, Buffer.concat([base.subarray(0, -1), Buffer.of(~base[base.length - 1])])])).exports,
    2,
  );
});
