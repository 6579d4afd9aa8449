import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { findProgram } from "../peers/programs.ts";
import { type CpioEntry, initramfs } from "./initramfs.ts";

test("builds an initramfs that cpio can extract, regardless of file name and content lengths", () => {
  const files: readonly CpioEntry[] = [
    { name: "folder", content: "folder" },
    ...["", "a", "ab", "abc", "abcd", "\0\n".repeat(4000)].map((content, i) => ({
      name: `folder/${"n".repeat(i + 1)}`,
      content: Buffer.from(content),
    })),
  ];
  const dir = mkdtempSync(path.join(tmpdir(), "weft-memory-disk-"));
  try {
    const { status, stderr } = spawnSync(findProgram("busybox"), ["cpio", "-i"], {
      cwd: dir,
      input: initramfs(files),
      encoding: "utf8",
    });
    assert.equal(status, 0, stderr);
    for (const { name, content } of files) {
      const file = path.join(dir, name);
      assert.equal(statSync(file).mode & 0o777, 0o755, name);
      if (content === "folder") assert.ok(statSync(file).isDirectory());
      else assert.deepEqual(readFileSync(file), content, name);
    }
  } finally {
    rmSync(dir, { recursive: true });
  }
});
