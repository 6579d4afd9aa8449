import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

const program = fileURLToPath(new URL("./koffi-loading-program.ts", import.meta.url));

test("process exit waits for threads that are loading the koffi FFI library", (t) => {
  const file = join(temporaryDir(t), "done");
  const { status, signal, stderr } = spawnSync(process.execPath, [program, file], { encoding: "utf8" });
  assert.deepEqual({ status, signal, stderr }, { status: 3, signal: null, stderr: "" });
  assert.equal(readFileSync(file, "utf8"), "loaded");
});

test("preserves the exit code when exiting while the resolver thread is starting", () => {
  const dns = new URL("../../../src/network/dns/index.ts", import.meta.url).href;
  const exits = [60, 70, 80, 90, 100, 110].map((ms) => {
    const source = `import { RestartingResolver } from ${JSON.stringify(dns)}; new RestartingResolver(); setTimeout(() => process.exit(3), ${ms});`;
    const { status, signal } = spawnSync(process.execPath, ["--input-type=module", "-e", source]);
    return { ms, status, signal };
  });
  for (const { ms, status, signal } of exits)
    assert.deepEqual({ status, signal }, { status: 3, signal: null }, `after ${ms} ms`);
});

test("refuses to make system calls on an unsupported CPU", () => {
  const asArm = 'data:text/javascript,Object.defineProperty(process, "arch", { value: "arm" })';
  const { stderr } = spawnSync(process.execPath, ["--import", asArm, program], { encoding: "utf8" });
  assert.match(stderr, /weft hosts must be amd64 or arm64, but this Node.js is built for arm\./);
});
