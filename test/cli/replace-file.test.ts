import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDir } from "../core/store/temporary-dir.ts";

const program = `
import { replaceFile } from "${new URL("../../src/cli/commands/store.ts", import.meta.url)}";
const replaced = replaceFile("backup", process.stdin);
console.log("writing");
await replaced;`;

for (const signal of ["SIGINT", "SIGTERM"] as const)
  test(`${signal} keeps the previous file and leaves no partial one`, async (t) => {
    const dir = temporaryDir(t);
    writeFileSync(join(dir, "backup"), "previous");
    const writer = spawn(process.execPath, ["--input-type=module", "-e", program], { cwd: dir });
    await once(writer.stdout, "data");
    assert.equal(readdirSync(dir).length, 2);
    writer.kill(signal);
    assert.deepEqual(await once(writer, "exit"), [null, signal]);
    assert.deepEqual([readdirSync(dir), readFileSync(join(dir, "backup"), "utf8")], [["backup"], "previous"]);
  });
