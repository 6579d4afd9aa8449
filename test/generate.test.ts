import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { repositoryDir } from "./support/fixture-file.ts";

const chart = "docs/images/performance.svg";

/** Copies what the `chart` generator needs, so that the tests never write to the repository. */
function copyRepository(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "weft-generate-"));
  t.after(() => rmSync(dir, { recursive: true }));
  for (const path of ["scripts", "docs/performance.md", chart])
    cpSync(join(repositoryDir(), path), join(dir, path), { recursive: true });
  return dir;
}

function generate(dir: string, args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
  const env = { ...process.env, ...variables };
  return spawnSync(process.execPath, [join(dir, "scripts/generate.mjs"), ...args], { encoding: "utf8", env });
}

test("updates an outdated file, unless --check is set", (t) => {
  const dir = copyRepository(t);
  appendFileSync(join(dir, chart), "edited");

  for (const { status, stderr } of [
    generate(dir, ["chart", "--check"]),
    generate(dir, ["chart"], { npm_config_check: "true" }),
  ]) {
    assert.equal(status, 1);
    assert.match(stderr, /performance\.svg is out of date.*npm run generate chart\n$/s);
  }
  assert.match(readFileSync(join(dir, chart), "utf8"), /edited$/);

  assert.equal(generate(dir, ["chart"]).stdout, "Generated: chart\n");
  assert.equal(generate(dir, ["chart", "--check"]).stdout, "Up to date: chart\n");
});

for (const [args, message] of [
  [["chart", "eror"], /^unknown generator "eror": must be one of openapi, errors, .*generate -- --help\n$/],
  [["screenshot", "--check"], /^cannot use --check with screenshot: .*\n$/],
] as const)
  test(`rejects "generate ${args.join(" ")}" before running anything`, (t) => {
    const { status, stdout, stderr } = generate(copyRepository(t), args);
    assert.deepEqual({ status, stdout }, { status: 1, stdout: "" });
    assert.match(stderr, message);
  });
