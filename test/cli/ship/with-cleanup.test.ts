import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const module = import.meta.resolve("../../../src/cli/ship/with-cleanup.ts");

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
  test(`${signal} runs every pending cleanup, and then ends the process`, () => {
    const script = `const { withCleanup } = await import("${module}");
      const work = () => new Promise(() => setInterval(() => process.kill(process.pid, "${signal}"), 1));
      await withCleanup(() => withCleanup(work, () => console.log("tag")), () => console.log("directory"));`;
    const result = spawnSync(process.execPath, ["--input-type=module", "-e", script], { timeout: 60_000 });
    assert.deepEqual([result.signal, String(result.stdout)], [signal, "directory\ntag\n"]);
  });
