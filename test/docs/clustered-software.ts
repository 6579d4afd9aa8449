import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryDir } from "../support/fixture-file.ts";

/** Returns the files in docs/guides/clustered-software.md, with `image` in place of the public one. */
export function etcdGuideFiles(image: string): { readonly compose: string; readonly placement: string } {
  const guide = readFileSync(join(repositoryDir(), "docs/guides/clustered-software.md"), "utf8");
  const [compose, placement] = [...guide.matchAll(/```yaml\n(.*?)```/gs)].map(([, text]) => text);
  assert.ok(compose !== undefined && placement !== undefined);
  return { compose: compose.replace(/image: .*/, `image: ${image}`), placement };
}
