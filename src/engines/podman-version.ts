import { createReadStream, existsSync } from "node:fs";
import { readFile, realpath } from "node:fs/promises";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";

/**
 * Detects a Podman binary's version without running it: `4.3.1` from the Debian package, or just `5` from the
 * binary itself. Returns an empty string if neither works. `root` is the host filesystem root.
 */
export async function podmanVersion(binary: string, root: string): Promise<string> {
  const file = await realpath(binary);
  const packaged = file === join(root, "usr/bin/podman") ? await debianVersion(root) : undefined;
  return packaged ?? (await majorVersion(file)) ?? "";
}

/** Reads the package changelog, which starts like `libpod (4.3.1+ds1-8)` (Debian Policy §4.4). */
async function debianVersion(root: string): Promise<string | undefined> {
  const file = join(root, "usr/share/doc/podman/changelog.Debian.gz");
  if (!existsSync(file)) return undefined;
  return /^\S+ \((?:\d+:)?([\d.]*\d)/.exec(gunzipSync(await readFile(file)).toString())?.[1];
}

/** Go binaries embed versioned package paths (go.dev/ref/mod#major-version-suffixes). */
async function majorVersion(file: string): Promise<string | undefined> {
  for await (const chunk of createReadStream(file, { encoding: "latin1", highWaterMark: 1 << 20 })) {
    const [, major] = /\/podman\/v(\d+)\/libpod/.exec(chunk) ?? [];
    if (major !== undefined) return major; // occurs thousands of times, so missing one at a chunk boundary is fine
  }
  return undefined;
}
