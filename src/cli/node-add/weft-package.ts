import { createReadStream, existsSync, realpathSync, statSync } from "node:fs";
import { basename } from "node:path";
import { hostArchitecture, messageOf, WeftError, weftVersion } from "../../core/index.ts";
import { UsageError } from "../failures.ts";

/** Install directory and entry point of the packages built by packaging/build.mjs. */
export const installDir = "/usr/lib/weft";
export const entryPoint = `${installDir}/dist/bundle/main.cjs`;

/** A weft package to install on a remote host. */
export interface WeftPackage {
  /** Display name. */
  readonly name: string;
  /** Tarballs contain the same files as the .deb, under `./usr`. */
  readonly format: "deb" | "tar.xz" | "tar.gz";
  /** Parsed from the file name. If the file was renamed, this is determined on the host instead. */
  readonly version: string | undefined;
  readonly architecture: string | undefined;
  /** Actual or estimated file size. */
  readonly bytes: number;
  readonly read: () => AsyncIterable<Buffer>;
}

/** Describes a package file built by `npm run package`. Throws UsageError. */
export function packageFile(path: string): WeftPackage {
  const name = basename(path);
  const format = (["deb", "tar.xz"] as const).find((one) => name.endsWith(`.${one}`));
  if (format === undefined)
    throw new UsageError(`invalid --package ${name}: expected a weft .deb or .tar.xz package`);
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats?.isFile()) throw new UsageError(`invalid --package ${name}: file ${path} not found`);
  const [, version, architecture] =
    /^weft[_-](\d[^_]*?)(?:_|-linux-)([a-z\d]+)\.(?:deb|tar\.xz)$/.exec(name) ?? [];
  return { name, format, version, architecture, bytes: stats.size, read: () => createReadStream(path) };
}

/** Paths that a package installs, relative to /usr. */
const installedFiles = [
  "lib/weft",
  "bin/weft",
  "lib/systemd/system/weft.service",
  "lib/systemd/system/weft-docker.socket",
  "lib/cni/weft-cni",
  "lib/netavark/weft",
  "share/doc/weft",
  "share/man/man1/weft.1",
  "share/bash-completion/completions/weft",
  "share/zsh/vendor-completions/_weft",
  "share/fish/vendor_completions.d/weft.fish",
];

/**
 * Repackages the local installation. Returns undefined for an npm installation, which lacks Node and the
 * systemd unit.
 */
export function localPackage(program: string): WeftPackage | undefined {
  const path = existsSync(program) ? realpathSync(program) : "";
  if (!path.endsWith(entryPoint)) return undefined;
  const root = `${path.slice(0, -entryPoint.length)}/`;
  const files = installedFiles.map((file) => `./usr/${file}`).filter((file) => existsSync(root + file));
  return {
    name: "the local weft installation",
    format: "tar.gz",
    version: weftVersion,
    architecture: hostArchitecture,
    bytes: 80_000_000,
    read: () => archiveOf(root, files),
  };
}

async function* archiveOf(root: string, files: readonly string[]): AsyncGenerator<Buffer> {
  const { tarArchive } = await import("./tar-archive.ts"); // lazy, to keep the tar library out of CLI startup
  try {
    yield* tarArchive(root, files);
  } catch (cause) {
    throw new WeftError("HOST_SETUP", `cannot archive the local weft installation: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/** Whether version `a` precedes `b`. Prereleases sort before their release (https://semver.org). */
export function isOlder(a: string, b: string): boolean {
  const compare = (x: string, y: string) => x.localeCompare(y, "en", { numeric: true });
  const [releaseA = "", preA] = a.split(/-(.*)/);
  const [releaseB = "", preB] = b.split(/-(.*)/);
  if (releaseA !== releaseB) return compare(releaseA, releaseB) < 0;
  return preA !== undefined && (preB === undefined || compare(preA, preB) < 0);
}
