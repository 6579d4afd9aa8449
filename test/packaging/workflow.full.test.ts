import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { repositoryDir } from "../support/fixture-file.ts";
import { condaDir } from "../support/peers/conda.ts";

test("the GitHub Actions workflow passes actionlint", () => {
  const actionlint = path.join(condaDir("actionlint"), "bin/actionlint");
  const { status, stdout, stderr } = spawnSync(actionlint, [".github/workflows/ci.yml"], {
    cwd: repositoryDir(),
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout + stderr);
});
