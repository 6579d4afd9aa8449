import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { Script } from "node:vm";

/**
 * Wrapper parameters for bundles built by scripts/bundle.mjs. Bundles call `loadIt()` because `import()` in a
 * vm.Script is experimental in Node 20.
 */
const parameters = "module, require, __filename, loadIt";

/** The exports of bundles that other bundles have imported, keyed by path, so that each runs only once. */
const imported = new Map<string, unknown>();

/** Returns the path of a bundle's code cache, which is specific to the V8 version and architecture. */
export function cacheOf(bundle: string): string {
  return `${bundle}.${process.version}-${process.arch}.cache`;
}

/**
 * Loads a CommonJS bundle from an absolute path, using the V8 code cache generated at build time
 * (https://v8.dev/blog/code-caching). Falls back to compiling the source if no cache matches.
 */
export function loadBundle<Exports>(bundle: string): { readonly exports: Exports; readonly script: Script } {
  const cache = cacheOf(bundle);
  const script = new Script(`(function (${parameters}) {${readFileSync(bundle, "utf8")}\n})`, {
    filename: bundle,
    ...(existsSync(cache) && { cachedData: readFileSync(cache) }),
  });
  const module = { exports: {} as Exports }; // filled by the bundle
  const require = createRequire(bundle);
  const loadIt = async (name: string): Promise<unknown> => {
    if (!name.endsWith(".cjs")) return import(name);
    const path = require.resolve(name);
    if (!imported.has(path)) imported.set(path, loadBundle(path).exports);
    return imported.get(path);
  };
  script.runInThisContext()(module, require, bundle, loadIt);
  return { exports: module.exports, script };
}
