import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { repositoryDir } from "../../support/fixture-file.ts";
import { npmEnvironment } from "../../support/npm-environment.ts";
import { cacheDir, cachedDir } from "../../support/vm/cached-dir.ts";

/** The commit of each release that upgrades are tested from. Add each new release, and remove none. */
const commits = {
  "1.0.0-rc.1": "266ac190fd6f4339e7e0d7b9cec1bbbebf4da2a2",
  "1.0.0-rc.2": "2ab026432113f847c7b1659684abb3d43634f343",
} as const;

export const Release = z.enum(["1.0.0-rc.1", "1.0.0-rc.2"]);
export type Release = z.infer<typeof Release>;

const Package = z.object({ bin: z.object({ weft: z.string() }) });

/**
 * Returns the path to the `weft` binary of a release, which is built once with its own dependencies and cached.
 * Throws if the commit is missing from git history or the build fails.
 */
export function previousVersion(release: Release): string {
  const commit = commits[release];
  const dir = cachedDir(join(cacheDir(), `weft-${commit}`), (empty) => {
    const archive = join(empty, "source.tar");
    const args = ["-C", repositoryDir(), "archive", "--output", archive, commit];
    const { status, stderr, error } = spawnSync("git", args, { encoding: "utf8" });
    if (status !== 0)
      throw new Error(
        `git cannot read commit ${commit}, weft ${release}: use a full clone (git fetch --unshallow): ${error?.message ?? stderr.trim()}`,
      );
    const options = { cwd: empty, stdio: "pipe", env: npmEnvironment } as const;
    execFileSync("tar", ["-xf", archive], options);
    execFileSync("npm", ["ci", "--include=dev", "--prefer-offline", "--no-audit"], options);
    execFileSync(process.execPath, ["scripts/bundle.mjs"], options);
  });
  const { bin } = Package.parse(JSON.parse(readFileSync(join(dir, "package.json"), "utf8")));
  return join(dir, bin.weft);
}
