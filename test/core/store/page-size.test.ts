import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "lmdb";
import { checkDiskSpace } from "../../../src/core/store/disk-space.ts";
import { freeBytes } from "../../../src/core/store/lmdb-errors.ts";
import { mountPrivateDir, unmountPrivateDir } from "../../../src/linux/kernel/index.ts";

for (const pageSize of [4096, 16_384, 65_536])
  test(`reserves disk space in proportion to ${pageSize}-byte pages`, async () => {
    const dir = mkdtempSync(join(tmpdir(), "weft-pages-"));
    const path = join(dir, "store");
    mountPrivateDir(path); // other processes can't change its free space
    const root = open<string, string>(path, { pageSize });
    try {
      const insertWithFreePages = (pages: number) =>
        checkDiskSpace(
          path,
          root,
          { data: root, meta: root },
          [["key", "x".repeat(1000)]],
          freeBytes(path) - pages * pageSize,
        );
      assert.equal(insertWithFreePages(17), 1000);
      assert.throws(() => insertWithFreePages(15), { code: "DISK_FULL" });
    } finally {
      await root.close();
      unmountPrivateDir(path);
      rmSync(dir, { recursive: true });
    }
  });
