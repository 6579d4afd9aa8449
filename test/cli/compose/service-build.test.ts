import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { readComposeFiles } from "../../../src/cli/compose/index.ts";
import { scratchDir } from "../../services/shipping/sample-image.ts";

async function buildOf(fields: string, cwd = "/srv") {
  const stdin = Readable.from([`services: { web: { ${fields} } }`]);
  const result = await readComposeFiles(
    "app",
    { composeFile: ["-"] },
    { cwd: () => cwd, env: { SET: "3" }, stdin },
  );
  assert.deepEqual([...result.errors, ...result.warnings], []);
  const build = result.builds.get("app_web");
  return build && [...build.options, build.context].join(" ");
}

for (const [fields, expected] of [
  ["build: web", "/srv/web"],
  ["build: { target: prod, no_cache: true, pull: false }", "--target=prod --no-cache /srv"],
  ["build: { context: web, dockerfile: ../Other }", "--file=/srv/Other /srv/web"],
  ["build: { context: 'https://example.org/a.git', dockerfile: D }", "--file=D https://example.org/a.git"],
  ["build: { args: [A=1, SET, UNSET] }", "--build-arg=A=1 --build-arg=SET=3 /srv"],
  [
    "build: { additional_contexts: [lib=../lib], ssh: [default] }",
    "--build-context=lib=/lib --ssh=default /srv",
  ],
  ["build: ., platform: linux/arm64, pull_policy: build", "--platform=linux/arm64 /srv"],
  ["build: ., image: app, pull_policy: always", undefined],
] as const)
  test(`translates ${fields}`, async () => assert.equal(await buildOf(fields), expected));

test("merges an inherited build, whose context is relative to its own file", async (t) => {
  const dir = scratchDir(t);
  mkdirSync(join(dir, "lib"));
  writeFileSync(join(dir, "lib/base.yaml"), "services: { base: { build: src } }");
  const fields = "extends: { file: lib/base.yaml, service: base }, build: { target: prod }";
  assert.equal(await buildOf(fields, dir), `--target=prod ${dir}/lib/src`);
});
