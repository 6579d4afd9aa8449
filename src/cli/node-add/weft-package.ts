import { createReadStream, existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { architectureOf, hostArchitecture, messageOf, WeftError, weftVersion } from "../../core/index.ts";
import { UsageError } from "../messages/failures.ts";
import type { InspectedHost } from "./inspect-host.ts";

/** Entry point and list of installed paths in the packages built by packaging/build.mjs. */
export const entryPoint = "/usr/lib/weft/dist/bundle/main.cjs";
const manifest = "/usr/lib/weft/files";

const packageExtension = /\.(deb|rpm|tar\.gz)$/;

/** A weft package to upload to a remote host. */
export interface WeftPackage {
  /** File name. The extension is the package format. */
  readonly name: string;
  /** Parsed from the file name. If the file was renamed, this is determined on the host instead. */
  readonly version: string | undefined;
  readonly architecture: string | undefined;
  /** Expected checksum, if the package is part of a release. */
  readonly sha256?: string | undefined;
  /** Actual or estimated file size. */
  readonly bytes: number;
  readonly read: () => AsyncIterable<Uint8Array>;
}

/** A release that the host downloads itself, or the local packages to choose from. */
export type PackageSource =
  | { readonly kind: "url"; readonly url: string; readonly allowHttp: boolean }
  | { readonly kind: "local"; readonly packages: readonly WeftPackage[] };

/** Parses `--package`: a release URL, release directory or package file. Throws UsageError. */
export function packageSource(value: string, cwd: string, { allowHttp = false } = {}): PackageSource {
  if (value.startsWith("http://") && !allowHttp)
    throw new UsageError(`refusing to download ${value} over plain HTTP. Use HTTPS, or pass --allow-http`);
  if (/^https?:\/\//.test(value)) return { kind: "url", url: value, allowHttp };
  const path = resolve(cwd, value);
  if (!existsSync(path)) throw new UsageError(`invalid --package: ${path} not found`);
  const isRelease = statSync(path).isDirectory();
  const dir = isRelease ? path : dirname(path);
  const checksums = readChecksums(join(dir, "SHA256SUMS"));
  const packages = (isRelease ? [...checksums.keys()] : [basename(path)])
    .filter((name) => packageExtension.test(name) && existsSync(join(dir, name)))
    .map((name) => packageFile(join(dir, name), checksums.get(name)));
  if (packages.length === 0)
    throw new UsageError(
      `invalid --package ${value}: expected a .deb, .rpm or .tar.gz package, or a directory with packages and SHA256SUMS`,
    );
  return { kind: "local", packages };
}

/** Maps file names to checksums. */
function readChecksums(path: string): ReadonlyMap<string, string> {
  const lines = existsSync(path) ? readFileSync(path, "utf8").matchAll(/^([\da-f]{64}) {2}(.+)$/gm) : [];
  return new Map(Array.from(lines, ([, sum = "", name = ""]) => [name, sum]));
}

function packageFile(path: string, sha256: string | undefined): WeftPackage {
  const name = basename(path);
  const [, version, cpu] =
    /^weft[_-](\d[^_]*?)(?:_|-linux-|-1\.)([a-z]\w+)$/.exec(name.replace(packageExtension, "")) ?? [];
  return {
    name,
    version: version?.replace("~", "-"), // deb and rpm mark a prerelease with a tilde
    architecture: cpu && architectureOf(cpu),
    sha256,
    bytes: statSync(path).size,
    read: () => createReadStream(path),
  };
}

/** Returns the newest package for the host's architecture, in the best format that the host accepts. */
export function selectPackage(
  packages: readonly WeftPackage[],
  { architecture, formats }: Pick<InspectedHost, "architecture" | "formats">,
): WeftPackage | undefined {
  const newestFirst = packages
    .filter((one) => (one.architecture ?? architecture) === architecture)
    .sort((a, b) => (isOlder(a.version ?? "", b.version ?? "") ? 1 : -1));
  return formats.flatMap((format) => newestFirst.filter(({ name }) => name.endsWith(`.${format}`)))[0];
}

/**
 * Returns the packages that `install.sh --client` kept, or repackages a host's installation. An npm
 * installation yields no package, since it lacks Node.
 */
export function localInstallation(program: string): PackageSource {
  const path = existsSync(program) ? realpathSync(program) : "";
  const kept = join(dirname(path), "../../packages");
  if (path !== "" && existsSync(join(kept, "SHA256SUMS"))) return packageSource(kept, "/");
  if (!path.endsWith(entryPoint)) return { kind: "local", packages: [] };
  const tarball = {
    name: `weft-${weftVersion}-linux-${hostArchitecture}.tar.gz`,
    version: weftVersion,
    architecture: hostArchitecture,
    bytes: 80_000_000,
    read: () => archiveOf(`${path.slice(0, -entryPoint.length)}/`),
  };
  return { kind: "local", packages: [tarball] };
}

async function* archiveOf(root: string): AsyncGenerator<Uint8Array> {
  const { tarArchive } = await import("./tar-archive.ts"); // lazy, to keep the tar library out of CLI startup
  try {
    const paths = readFileSync(join(root, manifest), "utf8").trimEnd().split("\n");
    // Minimal systems don't install documentation.
    const files = paths.map((path) => `.${path}`).filter((file) => existsSync(join(root, file)));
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
