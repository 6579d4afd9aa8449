import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryFolder } from "./fixture-file.ts";
import { leftOutOfCi } from "./left-out-of-ci.ts";

test("each file that CI leaves out exists", () => {
  const missing = Object.keys(leftOutOfCi).filter((file) => !existsSync(join(repositoryFolder(), file)));
  assert.deepEqual(missing, []);
});
