import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { Script } from "node:vm";

/** What a bundle of scripts/bundle.mjs gets. In Node 20, `import()` in a script is experimental, so the bundle calls `loadIt()`. */
const parameters = "module, require, __filename, loadIt";

/** Returns the name of a bundle's code cache. V8 can use only a cache that the same V8 has written, on the same kind of processor. */
export function cacheOf(bundle: string): string {
  return `${bundle}.${process.version}-${process.arch}.cache`;
}

/**
 * Loads a CommonJS bundle by its absolute path, with the code that V8 has compiled at build time (https://v8.dev/blog/code-caching).
 * Without a cache that fits, V8 compiles the source.
 */
export function loadBundle<Exports>(bundle: string): { readonly exports: Exports; readonly script: Script } {
  const cache = cacheOf(bundle);
  const script = new Script(`(function (${parameters}) {${readFileSync(bundle, "utf8")}\n})`, {
    filename: bundle,
    ...(existsSync(cache) && { cachedData: readFileSync(cache) }),
  });
  const module = { exports: {} as Exports }; // the bundle fills it
  script.runInThisContext()(module, createRequire(bundle), bundle, (name: string) => import(name));
  return { exports: module.exports, script };
}
