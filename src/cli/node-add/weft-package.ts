import { createReadStream, existsSync, realpathSync, statSync } from "node:fs";
import { basename } from "node:path";
import { hostArchitecture, messageOf, WeftError, weftVersion } from "../../core/index.ts";
import { UsageError } from "../failures.ts";

/** Where the packages of scripts/package.mjs put weft, and its program. */
export const programFolder = "/usr/lib/weft";
export const programFile = `${programFolder}/dist/bundle/main.cjs`;

/** weft's files for a host. */
export interface WeftPackage {
  /** Its name in messages. */
  readonly name: string;
  /** A tar archive has the same files as the .deb, below `./usr`. */
  readonly format: "deb" | "tar.xz" | "tar.gz";
  /** Unknown if the user has renamed the file. The host then finds them out. */
  readonly version: string | undefined;
  readonly architecture: string | undefined;
  /** The size of the file, or an estimate. */
  readonly bytes: number;
  readonly read: () => AsyncIterable<Buffer>;
}

/** Returns the package in a file of `npm run package`. Throws UsageError. */
export function packageFile(path: string): WeftPackage {
  const name = basename(path);
  const format = (["deb", "tar.xz"] as const).find((one) => name.endsWith(`.${one}`));
  if (format === undefined)
    throw new UsageError(`invalid --package ${name}: it should be a .deb or a .tar.xz of weft`);
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats?.isFile()) throw new UsageError(`invalid --package ${name}: there is no file ${path}`);
  const [, version, architecture] =
    /^weft[_-](\d[^_]*?)(?:_|-linux-)([a-z\d]+)\.(?:deb|tar\.xz)$/.exec(name) ?? [];
  return { name, format, version, architecture, bytes: stats.size, read: () => createReadStream(path) };
}

/** What a package installs below /usr. */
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

/** Returns the files of the weft at `program`. Undefined unless a package has installed it: npm brings neither Node nor the unit. */
export function ownPackage(program: string): WeftPackage | undefined {
  const path = existsSync(program) ? realpathSync(program) : "";
  if (!path.endsWith(programFile)) return undefined;
  const root = `${path.slice(0, -programFile.length)}/`;
  const files = installedFiles.map((file) => `./usr/${file}`).filter((file) => existsSync(root + file));
  return {
    name: "this machine's weft",
    format: "tar.gz",
    version: weftVersion,
    architecture: hostArchitecture,
    bytes: 80_000_000,
    read: () => archiveOf(root, files),
  };
}

async function* archiveOf(root: string, files: readonly string[]): AsyncGenerator<Buffer> {
  const { tarArchive } = await import("./tar-archive.ts"); // other commands start sooner without the library
  try {
    yield* tarArchive(root, files);
  } catch (cause) {
    throw new WeftError("HOST_SETUP", `cannot pack this machine's weft: ${messageOf(cause)}`, { cause });
  }
}

/** Whether version `a` comes before `b`. 1.0.0-rc.1 comes before 1.0.0 (https://semver.org). */
export function isOlder(a: string, b: string): boolean {
  const compare = (x: string, y: string) => x.localeCompare(y, "en", { numeric: true });
  const [releaseA = "", previewA] = a.split(/-(.*)/);
  const [releaseB = "", previewB] = b.split(/-(.*)/);
  if (releaseA !== releaseB) return compare(releaseA, releaseB) < 0;
  return previewA !== undefined && (previewB === undefined || compare(previewA, previewB) < 0);
}
