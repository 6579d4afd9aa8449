import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";

/** Standard install locations on Debian, Fedora and other distributions. Searched after PATH. */
const fallbackDirs = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/usr/libexec/podman"];

/** Returns the path of a binary, or undefined if it is not installed. */
export function findBinary(name: string): string | undefined {
  const dirs = [...(process.env.PATH ?? "").split(delimiter).filter((one) => one !== ""), ...fallbackDirs];
  return findExecutable(name, dirs);
}

/** Searches `dirs` in order for an executable. Returns undefined if there is none. */
export function findExecutable(name: string, dirs: readonly string[]): string | undefined {
  return dirs
    .map((dir) => join(dir, name))
    .find((path) => {
      try {
        accessSync(path, constants.X_OK);
        return true;
      } catch {
        return false; // missing, or not executable
      }
    });
}
