import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { debianArchives } from "./debian-suite.ts";

/**
 * Creates a `--rootfs` directory from Debian packages and `files` (contents keyed by path), without
 * installing anything on the host.
 */
export function makeDebianRoot(
  root: string,
  packages: readonly string[],
  files: Readonly<Record<string, string>>,
): void {
  const archives = debianArchives(...packages);
  mkdirSync(root);
  for (const name of readdirSync(archives))
    execFileSync("tar", [
      "-C",
      root,
      "-xf",
      join(archives, name),
      "--exclude=./usr/share/doc",
      "--exclude=./usr/share/locale",
    ]);
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}
