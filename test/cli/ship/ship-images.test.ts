import assert from "node:assert/strict";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { create } from "tar";
import { receiveImage, type ServiceSpec } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { BlobStore } from "../../../src/services/index.ts";
import { type AllOperations, fakeService, sampleNode } from "../../api/fake-service.ts";
import { sampleImage, scratchDir } from "../../services/shipping/sample-image.ts";
import { weft } from "../cli-fixture.ts";

const image = sampleImage(["base", "app", "base"]);
const pinned = (name: string) => `weft.local/${name}:latest@${image.id}`;

/** Stands in for docker or podman. It logs its subcommands, and the one named by FAILS exits with code 1. */
const fakeBuilder = `#!/bin/sh
echo "$@" >> "$PATH/log"
[ "$1" != "$FAILS" ] || exit 1
[ "$1" != image ] || { [ -n "$INSPECTED" ] && echo "$INSPECTED"; exit; }
[ "$1" != save ] || exec /bin/cat "$PATH/saved.tar"
`;

interface Setup {
  readonly builder?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly architecture?: string;
  readonly input?: string;
  /** The second layer as the builder exports it, or null to leave it out. */
  readonly layer?: Buffer | null;
  readonly service?: Partial<AllOperations>;
}

/** Runs a command with a fake builder as the only binary on the PATH. */
async function run(t: TestContext, command: string, setup: Setup) {
  const { builder = "docker", env, architecture = "amd64", input = "", layer = gzipSync("app") } = setup;
  const dir = scratchDir(t);
  const manifest = JSON.stringify([{ Config: "config", Layers: ["link", "layer", "plain"] }]);
  const files = { "manifest.json": manifest, config: image.config, plain: "base", ...(layer && { layer }) };
  for (const [name, content] of Object.entries({ ...files, log: "", Dockerfile: "", [builder]: fakeBuilder }))
    writeFileSync(join(dir, name), content, { mode: 0o755 });
  symlinkSync("plain", join(dir, "link"));
  await create({ cwd: dir, file: join(dir, "saved.tar") }, [...Object.keys(files), "link"]);

  const store = new BlobStore(join(dir, "store"));
  const uploads: Promise<unknown>[] = [];
  const specs: ServiceSpec[] = [];
  const record = async (spec: ServiceSpec) => ({
    Id: sampleNode.Id,
    Version: specs.push(spec),
    Warnings: [],
  });
  const service: Partial<AllOperations> = {
    nodes: async () => [{ ...sampleNode, Machine: { Architecture: architecture, MemoryBytes: 1, Cpus: 1 } }],
    uploadImage: () => ({
      peer: "",
      take: (connection) =>
        void uploads.push(
          Promise.allSettled([receiveImage(connection, (image, fetch) => store.add(image, fetch))]),
        ),
    }),
    createService: record,
    updateService: (_, spec) => record(spec),
    async deployStack(_, { Services }) {
      specs.splice(0, specs.length, ...Services);
      return [];
    },
    ...setup.service,
  };
  const { status, stderr } = await weft(command.split(" "), {
    service,
    input,
    env: { PATH: dir, APP: dir, ...env },
  });
  await Promise.all(uploads); // the receiver outlives a client that gives up
  return {
    status,
    stderr,
    specs,
    images: specs.map(({ Container }) => Container.Command.Image),
    builds:
      readFileSync(join(dir, "log"), "utf8")
        .replaceAll(dir, ".")
        .match(/(?<=^build ).*/gm) ?? [],
    isUploaded: store.find(image.id) !== undefined,
  };
}

const deploy = (t: TestContext, services: string, setup: Setup = {}, flags = "") =>
  run(t, `stack deploy -d -c - ${flags}shop`, { ...setup, input: `services: { ${services} }` });

test("builds identical images once, and pins every service that uses them", async (t) => {
  const result = await deploy(
    t,
    "a: { image: app }, b: { image: app, build: $APP }, c: { build: $APP }, d: { image: db }",
  );
  assert.deepEqual(result.images, [pinned("app"), pinned("app"), pinned("shop-c"), "db"], result.stderr);
  assert.deepEqual([result.builds, result.isUploaded], [["--tag=app --tag=shop-c ."], true]);
  assert.deepEqual(result.specs[0]?.Constraints, ["node.platform.arch == amd64"]);
  assert.match(result.stderr, /image app: uploaded 2 of 2 layers/);
});

for (const [reason, context, env, flags, warning] of [
  ["the context is missing", "/missing", {}, "", /will pull app .*\/missing does not exist/],
  ["the Dockerfile is missing", "/proc", {}, "", /will pull app .*Dockerfile does not exist/],
  ["builders are disabled", "$APP", { WEFT_BUILDER: "none" }, "", /^$/],
  ["--no-build is set", "$APP", {}, "--no-build ", /^$/],
] as const)
  test(`pulls if ${reason}, and fails if there is no image to pull`, async (t) => {
    const pulled = await deploy(t, `web: { image: app, build: ${context} }`, { env }, flags);
    assert.deepEqual([pulled.images, pulled.builds], [["app"], []]);
    assert.match(pulled.stderr, warning);
    const failed = await deploy(t, `web: { build: ${context} }`, { env }, flags);
    assert.match(failed.stderr, /cannot build service shop_web/);
  });

test("doesn't pull against --build or pull_policy", async (t) => {
  for (const [rest, flags] of [
    ["build: /missing", "--build "],
    ["build: /missing, pull_policy: build", ""],
    ["build: $APP, pull_policy: never", ""],
  ]) {
    const { status, images } = await deploy(
      t,
      `web: { image: app, ${rest} }`,
      { env: { FAILS: "version" } },
      flags,
    );
    assert.deepEqual([status, images], [1, []], rest);
  }
});

for (const [reason, build, env, message] of [
  ["the Dockerfile's name is misspelled", "{ context: $APP, dockerfile: prd }", {}, /prd does not exist/],
  ["Docker is not running", "$APP", { FAILS: "version" }, /neither Docker nor Podman.*pass --no-build/],
  [
    "a key is unsupported",
    "{ context: $APP, privileged: true }",
    {},
    /web.build.privileged is not.*--no-build/,
  ],
] as const)
  test(`deploys no older image in place of the source if ${reason}`, async (t) => {
    const web = `web: { image: app, build: ${build}`;
    const refused = await deploy(t, `${web} }`, { env });
    assert.deepEqual([refused.status, refused.images, refused.builds], [1, [], []]);
    assert.match(refused.stderr, message);
    assert.deepEqual((await deploy(t, `${web} }`, { env }, "--no-build ")).images, ["app"]);
    assert.deepEqual((await deploy(t, `${web}, pull_policy: always }`, { env })).images, ["app"]);
  });

for (const [reason, setup, message] of [
  ["the build fails", { env: { FAILS: "build" } }, /cannot build image app: docker exited with code 1/],
  ["the export fails", { env: { FAILS: "save" } }, /cannot save image app: docker exited with code 1/],
  ["no node can run the image", { architecture: "arm64" }, /built for amd64.*platform: linux\/arm64/],
] as const)
  test(`changes nothing if ${reason}`, async (t) => {
    const { status, stderr, images, isUploaded } = await deploy(t, "web: { image: app, build: $APP }", setup);
    assert.deepEqual([status, images, isUploaded], [1, [], false]);
    assert.match(stderr, message);
  });

const inspected = (tag: string, ...RepoDigests: string[]) => ({
  INSPECTED: JSON.stringify([{ Id: "sha256:1", RepoTags: [`${tag}:latest`], RepoDigests }]),
});

/** An image in Docker's containerd store, where the ID doubles as a repo digest. */
const inContainerd = (fields: object = {}) => ({
  INSPECTED: JSON.stringify([
    { Id: "sha256:1", RepoTags: ["app:latest"], RepoDigests: ["app@sha256:1"], ...fields },
  ]),
});
const pulledFrom = (Repository: string) => ({ Identity: { Pull: [{ Repository }] } });
const loaded = {
  Descriptor: { annotations: { "io.containerd.image.name": "docker.io/library/app:latest" } },
};

for (const [history, builder, env, origin] of [
  ["built", "docker", inspected("app"), "local"],
  ["retagged", "docker", inspected("app", "other@sha256:2"), "local"],
  ["pulled", "docker", inspected("app", "app@sha256:2"), undefined],
  ["has in containerd", "docker", inContainerd(), "unknown"],
  ["built into containerd", "docker", inContainerd({ Identity: { Build: [{}] } }), "local"],
  ["built into containerd without BuildKit", "docker", inContainerd({ Parent: "sha256:2" }), "local"],
  ["loaded into containerd", "docker", inContainerd(loaded), "local"],
  ["pulled into containerd", "docker", inContainerd(pulledFrom("docker.io/library/app")), undefined],
  ["retagged in containerd", "docker", inContainerd(pulledFrom("docker.io/library/other")), "local"],
  ["fails to inspect", "docker", { ...inspected("app"), FAILS: "image" }, undefined],
  ["built", "podman", inspected("localhost/app", "localhost/app@sha256:2"), "local"],
  ["pulled or loaded", "podman", inspected("docker.io/library/app"), "unknown"],
] as const)
  test(`${origin ? "asks the manager about" : "doesn't ship"} an image that ${builder} ${history}`, async (t) => {
    const origins: string[] = [];
    const imageSource: AllOperations["imageSource"] = async ({ Origin }) => {
      origins.push(Origin);
      return { Ship: Origin === "local", InRegistry: true, Warnings: ["careful"] };
    };
    const setup = { builder, env, service: { imageSource } };
    const { images, stderr } = await run(t, "service create -d --name web app", setup);
    assert.deepEqual(
      [origins, images],
      [origin ? [origin] : [], [origin === "local" ? pinned("app") : "app"]],
    );
    assert.equal(stderr.includes("warning: careful"), origin !== undefined);
  });

/** A zstd frame with one raw block (RFC 8878), followed by a skippable frame, as in zstd:chunked layers. */
const zstdFrame = (char: string) =>
  `28b52ffd2001090000${Buffer.from(char).toString("hex")}502a4d180100000000`;

test("ships zstd layers, and rejects other compression formats by name", async (t) => {
  const ship = (hex: string) => deploy(t, "web: { build: $APP }", { layer: Buffer.from(hex, "hex") });
  const { isUploaded, stderr } = await ship([..."app"].map(zstdFrame).join(""));
  assert.deepEqual([isUploaded, stderr], [true, "image shop-web: uploaded 2 of 2 layers\n"]);
  assert.match((await ship("fd377a585a000004")).stderr, /a layer is compressed with xz/);
});

test("prints nothing about an image that the manager already has", async (t) => {
  const uploadImage: AllOperations["uploadImage"] = () => ({
    peer: "",
    take: (connection) =>
      void receiveImage(connection, async (_, fetch) => void (await Readable.from(fetch([])).toArray())),
  });
  assert.equal((await deploy(t, "web: { build: $APP }", { service: { uploadImage } })).stderr, "");
});

for (const [policy, InRegistry, images, message] of [
  ["missing", true, ["app"], /will use the registry's image: the local copy of image app is incomplete/],
  ["missing", false, [], /the local copy of image app is incomplete. To fix it, remove it/],
  ["build", true, [], /the local copy of image app is incomplete. To fix it, remove it/],
] as const)
  test(`an incomplete export with pull_policy ${policy} ${images.length > 0 ? "is pulled" : "fails"} if the registry ${InRegistry ? "has" : "lacks"} the tag`, async (t) => {
    const service = { imageSource: async () => ({ Ship: false, InRegistry, Warnings: [] }) };
    const setup = { env: inContainerd(), layer: null, service };
    const result = await deploy(t, `web: { image: app, build: $APP, pull_policy: ${policy} }`, setup);
    assert.deepEqual(result.images, images);
    assert.match(result.stderr, message);
  });

test("--resolve-image never ships only built images", async (t) => {
  const services = "a: { image: app }, b: { build: $APP }";
  const { images } = await deploy(t, services, { env: inspected("app") }, "--resolve-image never ");
  assert.deepEqual(images, ["app", pinned("shop-b")]);
});

test("updating to a registry image drops the architecture constraint", async (t) => {
  const command = "service update -d --constraint-add node.role==worker --image app web";
  const {
    specs: [Spec = assert.fail()],
  } = await run(t, command, { env: inspected("app") });
  assert.deepEqual(Spec.Constraints.slice(-2), ["node.role==worker", "node.platform.arch == amd64"]);
  const service = async () => ({ ...(await fakeService().service.services.service("web")), Spec });
  const { specs } = await run(t, "service update -d --image nginx web", { service: { service } });
  assert.deepEqual(specs[0]?.Constraints, Spec.Constraints.slice(0, -1));
});

test("says when a build replaces a registry image", async (t) => {
  const { stderr } = await deploy(t, "a: { image: example.org/app, build: $APP }, b: { build: $APP }");
  assert.match(stderr, /note: building example.org\/app from source/);
});

const withBase =
  "web: { build: { context: $APP, tags: [extra], additional_contexts: [lib=service:base] } }, base: { build: $APP }";

test("builds a service context first", async (t) => {
  const { builds } = await deploy(t, withBase);
  assert.deepEqual(builds, [
    "--tag=shop-base .",
    "--tag=shop-web --tag=extra --build-context=lib=docker-image://shop-base .",
  ]);
});

test("a dry run pins images without moving tags or uploading", async (t) => {
  const { builds, images, isUploaded } = await deploy(t, withBase, {}, "--dry-run ");
  const scratch = "localhost/weft-build:shop";
  assert.deepEqual(builds, [
    `--tag=${scratch}_base .`,
    `--tag=${scratch}_web --build-context=lib=docker-image://${scratch}_base .`,
  ]);
  assert.deepEqual([images, isUploaded], [[pinned("shop-web"), pinned("shop-base")], false]);
});

test("uploads nothing for a stack that the cluster rejects", async (t) => {
  const deployStack = () => Promise.reject(new WeftError("PORT_IN_USE", "port 80/tcp is in use"));
  const { status, isUploaded } = await deploy(t, withBase, { service: { deployStack } });
  assert.deepEqual([status, isUploaded], [1, false]);
});

test("ships an existing image instead of building if pull_policy allows", async (t) => {
  const services = "web: { image: app, build: $APP, pull_policy: if_not_present }";
  const { builds, images } = await deploy(t, services, { env: inspected("app") });
  assert.deepEqual([builds, images], [[], [pinned("app")]]);
});
