import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import type { Build } from "../../../src/cli/compose/index.ts";
import { Builder } from "../../../src/cli/ship/builder.ts";
import { scratchDir } from "../../services/shipping/sample-image.ts";

/** Logs its arguments, TOKEN and stdin. Fails if FAILS contains `NAME-SUBCOMMAND`. */
const script = (name: string) => `#!/bin/sh
[ $1 = version ] || echo ${name} "$@" $TOKEN $(/bin/cat) >> "$PATH/log"
case $FAILS in *${name}-$1*) exit 1; esac
`;

const build: Build = {
  service: "web",
  context: "/src",
  options: [],
  file: undefined,
  inlineDockerfile: undefined,
  canPull: true,
  policy: "build",
  tags: [],
  bases: {},
  env: {},
};

async function find(t: TestContext, env: Record<string, string> = {}) {
  const PATH = scratchDir(t);
  for (const name of ["docker", "podman"]) writeFileSync(join(PATH, name), script(name), { mode: 0o755 });
  const builder = (await Builder.find({ env: { PATH, ...env }, stderr: new PassThrough() })) ?? assert.fail();
  return { builder, log: () => readFileSync(join(PATH, "log"), "utf8").trim() };
}

test("prefers Docker, and saves only one tag", async (t) => {
  const { builder, log } = await find(t);
  await builder.save("app", async (archive) => void (await text(archive)));
  assert.equal(log(), "docker save app:latest");
});

test("falls back to Podman, and passes secrets and an inline Dockerfile", async (t) => {
  const { builder, log } = await find(t, { FAILS: "docker-version" });
  await builder.build("app", { ...build, inlineDockerfile: "FROM box", env: { TOKEN: "secret" } });
  assert.equal(log(), "podman build --tag=app --format=docker --file=- /src secret FROM box");
});

test("removes Docker's temporary tag after a push, even if it fails", async (t) => {
  const { builder, log } = await find(t, { FAILS: "docker-push" });
  assert.equal(await builder.push("app", "there", () => new AbortController().signal), false);
  assert.equal(log(), "docker tag app:latest there\ndocker push there\ndocker rmi --no-prune there");
});

test("rejects an unknown builder", (t) =>
  assert.rejects(find(t, { WEFT_BUILDER: "kaniko" }), { code: "INVALID_OPTION" }));

for (const [policy, image, FAILS, isReused] of [
  ["build", "local", "", false],
  ["never", "local", "", true],
  ["never", "registry", "docker-image", false],
  ["missing", "local", "docker-pull", true],
  ["missing", "registry", "docker-image", true],
  ["missing", "nonexistent", "docker-image docker-pull", false],
] as const)
  test(`pull_policy ${policy} ${isReused ? "reuses" : "builds"} a ${image} image`, async (t) => {
    const { builder } = await find(t, { FAILS });
    assert.equal(await builder.reuse("app", { ...build, policy }), isReused);
  });
