import { execFileSync } from "node:child_process";
import { cpSync, rmSync } from "node:fs";
import path from "node:path";
import { previousVersion, type Release } from "../e2e/cluster/previous-version.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { npmEnvironment } from "../support/npm-environment.ts";
import { cacheDir, cachedDir } from "../support/vm/cached-dir.ts";

/**
 * Builds the Debian package for this machine in `dir`. Returns the architecture, which is also the name of
 * the subdirectory that holds the package's files.
 */
export function makePackage(
  dir: string,
  formats: readonly string[] = ["deb"],
  source = repositoryDir(),
): string {
  const architecture = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
  const options = [
    "--fast",
    ...formats.map((one) => `--format=${one}`),
    "--output",
    dir,
    "--node",
    process.execPath,
    architecture,
  ];
  execFileSync(process.execPath, ["packaging/build.mjs", ...options], {
    cwd: source,
    stdio: "pipe",
  });
  return architecture;
}

/** Returns a cached release directory with the Debian package and tarball of an earlier release. */
export function previousPackages(release: Release): string {
  return cachedDir(path.join(cacheDir(), `packages-${release}-node-${process.versions.node}`), (dir) => {
    // Packaging needs a complete build, which must not disturb tests that are running the cached one.
    const source = path.join(dir, "source");
    cpSync(path.join(previousVersion(release), "../../.."), source, {
      recursive: true,
      verbatimSymlinks: true,
    });
    execFileSync("npm", ["run", "build"], { cwd: source, stdio: "pipe", env: npmEnvironment });
    makePackage(dir, ["deb", "tar"], source);
    rmSync(source, { recursive: true });
  });
}
