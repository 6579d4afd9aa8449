import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ciGroups } from "./ci-groups.ts";
import { repositoryFolder } from "./fixture-file.ts";

test("each file of CI's groups exists, and is in one group", () => {
  const files = Object.values(ciGroups).flat();
  const missing = files.filter((file) => !existsSync(join(repositoryFolder(), file)));
  assert.deepEqual(missing, []);
  assert.deepEqual(files, [...new Set(files)]);
});
