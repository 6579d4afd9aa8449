import { execFileSync, spawnSync } from "node:child_process";
import { networkInterfaces } from "node:os";
import { repositoryFolder } from "../fixture-file.ts";

/** Makes weft's Debian package for this machine in `folder`. Returns the architecture, which also names the folder with the package's files. */
export function makePackage(folder: string): string {
  const architecture = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
  const node = canFetchNode() ? [] : ["--node", process.execPath];
  const options = ["--fast", "--output", folder, ...node, architecture];
  execFileSync(process.execPath, ["scripts/package.mjs", ...options], {
    cwd: repositoryFolder(),
    stdio: "pipe",
  });
  return architecture;
}

/** The script fetches Node by micromamba. Not every machine has that, and the tests' virtual machine has no network. */
function canFetchNode(): boolean {
  const hasNetwork = Object.keys(networkInterfaces()).some((name) => name !== "lo");
  return hasNetwork && spawnSync("micromamba", ["--version"]).status === 0;
}
