import { chmodSync, existsSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { Script } from "node:vm";

interface Bundle<Exports = unknown> {
  readonly exports: Exports;
  readonly script: Script;
}

/** The bundles that other bundles have required, keyed by path, so that each runs only once. */
export const requiredBundles = new Map<string, Bundle>();

/** Returns the path of a bundle's code cache, which is specific to the V8 version and architecture. */
export function codeCachePath(bundle: string): string {
  return `${bundle}.${process.version}-${process.arch}.cache`;
}

/**
 * Loads a CommonJS bundle from an absolute path, using the V8 code cache generated at build time
 * (https://v8.dev/blog/code-caching). Falls back to compiling the source if no cache matches.
 */
export function loadBundle<Exports>(bundle: string): Bundle<Exports> {
  const cache = codeCachePath(bundle);
  const script = new Script(`(function (module, require, __filename) {${readFileSync(bundle, "utf8")}\n})`, {
    filename: bundle,
    ...(existsSync(cache) && { cachedData: readFileSync(cache) }),
  });
  const module = { exports: {} as Exports }; // filled by the bundle
  const require = createRequire(bundle);
  // scripts/bundle.mjs turns each `import()` of a source file into `require("./NAME.cjs")`.
  const requireCached = (name: string): unknown =>
    name.startsWith("./") ? requireBundle(join(dirname(bundle), name)) : require(name);
  script.runInThisContext()(module, requireCached, bundle);
  return { exports: module.exports, script };
}

function requireBundle(path: string): unknown {
  return requiredBundles.getOrInsertComputed(path, () => {
    const bundle = loadBundle(path);
    if (bundle.script.cachedDataRejected !== false) saveCache(path, bundle.script);
    return bundle;
  }).exports;
}

/**
 * Adds a code cache to an npm installation that only root can modify. V8 checks only the length of the source, so
 * this relies on npm replacing the whole directory on upgrade. dpkg and rpm would leave a stale cache behind.
 */
function saveCache(bundle: string, script: Script): void {
  const { uid, mode } = statSync(dirname(bundle));
  const isRootOnly = uid === 0 && (mode & 0o022) === 0;
  if (!isRootOnly || process.geteuid?.() !== 0 || !bundle.includes("/node_modules/")) return;
  const staging = `${codeCachePath(bundle)}.${process.pid}`;
  try {
    writeFileSync(staging, script.createCachedData(), { mode: 0o600, flush: true });
    chmodSync(staging, 0o644);
    renameSync(staging, codeCachePath(bundle));
  } catch {
    if (existsSync(staging)) rmSync(staging); // the disk is full or read-only, and the cache is optional
  }
}
