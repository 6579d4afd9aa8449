import { execFileSync } from "node:child_process";
import type { TestContext } from "node:test";
import { atEnd } from "./cleanup.ts";
import { temporaryDir } from "./temporary-dir.ts";

/** Mounts a tmpfs of `kib` KiB for the duration of the test and returns its path. */
export function smallDisk(t: TestContext, kib: number): string {
  const dir = temporaryDir(t);
  execFileSync("mount", ["-t", "tmpfs", "-o", `size=${kib}k`, "tmpfs", dir]);
  atEnd(t, () => execFileSync("umount", [dir]));
  return dir;
}
