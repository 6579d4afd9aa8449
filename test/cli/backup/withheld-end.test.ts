import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withheldEnd } from "../../../src/cli/backup/withheld-end.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

test("tar rejects the output at every point before the archive is complete", async (t) => {
  const dir = temporaryDir(t);
  for (let file = 0; file < 50; file++)
    writeFileSync(join(dir, String(file)), Buffer.alloc((file % 3) * 512));
  const archive = execFileSync("tar", ["--format=posix", "--record-size=64K", "-cC", dir, "."]);
  const chunks = [];
  for (let at = 0; at < archive.length; at += 700) chunks.push(archive.subarray(at, at + 700));

  let output = Buffer.alloc(0);
  let checks = 0;
  for await (const chunk of withheldEnd(chunks, 1)) {
    assert.equal(spawnSync("tar", ["-t"], { input: output }).status, 2, `after ${output.length} bytes`);
    output = Buffer.concat([output, chunk]);
    checks++;
  }
  assert.ok(output.equals(archive));
  assert.ok(checks > 20);
});

test("passes on small chunks in batches of a megabyte", async () => {
  const chunks = Array.from({ length: 100 }, (_, at) => Buffer.alloc(64 * 1024, at));
  const output = await Array.fromAsync(withheldEnd(chunks));
  assert.equal(output.length, 7);
  assert.ok(Buffer.concat(output).equals(Buffer.concat(chunks)));
});
