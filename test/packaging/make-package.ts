import { execFileSync, spawnSync } from "node:child_process";
import { networkInterfaces } from "node:os";
import { repositoryDir } from "../support/fixture-file.ts";

/**
 * Builds the Debian package for this machine in `dir`. Returns the architecture, which is also the name of
 * the subdirectory that holds the package's files.
 */
export function makePackage(dir: string, formats: readonly string[] = ["deb"]): string {
  const architecture = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
  const node = canFetchNode() ? [] : ["--node", process.execPath];
  const options = [
    "--fast",
    ...formats.map((one) => `--format=${one}`),
    "--output",
    dir,
    ...node,
    architecture,
  ];
  execFileSync(process.execPath, ["packaging/build.mjs", ...options], {
    cwd: repositoryDir(),
    stdio: "pipe",
  });
  return architecture;
}

/** Whether the package build can download Node.js, which requires micromamba and a network. */
function canFetchNode(): boolean {
  const hasNetwork = Object.keys(networkInterfaces()).some((name) => name !== "lo");
  return hasNetwork && spawnSync("micromamba", ["--version"]).status === 0;
}
