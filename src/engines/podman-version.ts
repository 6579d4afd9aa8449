import { createReadStream, existsSync } from "node:fs";
import { readFile, realpath } from "node:fs/promises";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";

/**
 * Returns the version of the Podman at `program` without running it, such as `4.3.1` or only `5`. Returns an empty text if neither
 * its Debian package nor the program tells it. `root` is the root folder of the host's files.
 */
export async function podmanVersion(program: string, root: string): Promise<string> {
  const file = await realpath(program);
  const packaged = file === join(root, "usr/bin/podman") ? await debianVersion(root) : undefined;
  return packaged ?? (await majorVersion(file)) ?? "";
}

/** Each Debian package has a changelog, which begins like `libpod (4.3.1+ds1-8)` (Debian Policy, section 4.4). */
async function debianVersion(root: string): Promise<string | undefined> {
  const file = join(root, "usr/share/doc/podman/changelog.Debian.gz");
  if (!existsSync(file)) return undefined;
  return /^\S+ \((?:\d+:)?([\d.]*\d)/.exec(gunzipSync(await readFile(file)).toString())?.[1];
}

/** A Go program has the paths of its own packages, and these have the major version (go.dev/ref/mod#major-version-suffixes). */
async function majorVersion(file: string): Promise<string | undefined> {
  for await (const chunk of createReadStream(file, { encoding: "latin1", highWaterMark: 1 << 20 })) {
    const [, major] = /\/podman\/v(\d+)\/libpod/.exec(chunk) ?? [];
    if (major !== undefined) return major; // the path comes thousands of times, so one across two chunks does not matter
  }
  return undefined;
}
