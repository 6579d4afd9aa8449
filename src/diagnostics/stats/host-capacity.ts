import { statfsSync, statSync } from "node:fs";
import { freemem, totalmem } from "node:os";
import { join } from "node:path";
import type { Capacity, Disk } from "../../api/index.ts";
import { tryRead } from "../../core/index.ts";

/**
 * Measures the host's memory and each filesystem that holds one of `dataDirs`. weft, Docker and Podman all keep
 * volumes in a `volumes` subdirectory, which may be a disk of its own.
 */
export function hostCapacity(dataDirs: readonly string[]): Capacity {
  const byDevice = new Map<number, Disk>();
  for (const path of dataDirs.flatMap((dir) => [dir, join(dir, "volumes")])) {
    const device = tryRead(() => statSync(path).dev);
    if (device !== undefined && !byDevice.has(device)) byDevice.set(device, diskAt(path));
  }
  const available = freemem(); // MemAvailable, which counts reclaimable caches
  return { Memory: { Used: totalmem() - available, Available: available }, Disks: [...byDevice.values()] };
}

/** Like df(1), counts the blocks that are reserved for root as neither used nor available. */
function diskAt(Path: string): Disk {
  const { bsize, blocks, bfree, bavail, files, ffree } = statfsSync(Path);
  return {
    Path,
    Bytes: { Used: (blocks - bfree) * bsize, Available: bavail * bsize },
    Inodes: { Used: Math.max(0, files - ffree), Available: ffree },
  };
}
