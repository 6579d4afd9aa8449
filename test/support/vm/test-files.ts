import { existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { type KernelNeed, needNames } from "../kernel-needs.ts";

export interface TestFile {
  /** The source path, such as `test/e2e/boot.test.ts`. */
  readonly source: string;
  /** The compiled path, such as `dist/test/e2e/boot.test.js`. */
  readonly compiled: string;
  /** The kernel features that the file declares with `needsKernel`. */
  readonly needs: readonly KernelNeed[];
}

/**
 * Finds the test files under `root`/test whose path contains any of `filters`. If `filters` is empty, returns
 * every test file. Throws if a file is not compiled, since it would otherwise be skipped.
 */
export function findTestFiles(root: string, filters: readonly string[]): readonly TestFile[] {
  return readdirSync(path.join(root, "test"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => path.join("test", name))
    .filter((source) => filters.length === 0 || filters.some((filter) => source.includes(filter)))
    .sort()
    .map((source) => {
      const compiled = path.join("dist", source.replace(/\.ts$/, ".js"));
      if (!existsSync(path.join(root, compiled)))
        throw new Error(`${source} is not compiled: run npm run build first`);
      return {
        source,
        compiled,
        needs: neededFeatures(source, readFileSync(path.join(root, source), "utf8")),
      };
    });
}

/** Extracts the needsKernel() arguments from source text. Throws if a call cannot be parsed. */
export function neededFeatures(file: string, text: string): readonly KernelNeed[] {
  const calls = [...text.matchAll(/^needsKernel\(([^)]*)\);$/gm)];
  const mentions = text.match(/^[ \t]*needsKernel\(/gm)?.length ?? 0;
  if (calls.length !== mentions)
    throw new Error(
      `${file}: needsKernel(…) must start its own line, unindented, with string literal arguments`,
    );
  return calls.flatMap(([, inside = ""]) => {
    const listed = inside.split(",").map((part) => part.trim());
    return listed.filter((part) => part !== "").map((part) => featureNamed(file, part));
  });
}

function featureNamed(file: string, quoted: string): KernelNeed {
  const name = needNames.find((one) => `"${one}"` === quoted);
  if (name !== undefined) return name;
  throw new Error(`${file} requires unknown kernel feature ${quoted}; see src/linux/facts`);
}

/** Splits files between host and guest. A file runs in the guest if it needs a `missing` feature. */
export function divide(
  files: readonly TestFile[],
  missing: ReadonlySet<KernelNeed>,
): { readonly host: readonly TestFile[]; readonly guest: readonly TestFile[] } {
  const needsGuest = ({ needs }: TestFile) => needs.some((name) => missing.has(name));
  return { host: files.filter((file) => !needsGuest(file)), guest: files.filter(needsGuest) };
}

/** Every test in these directories counts as kernel-dependent, regardless of its imports. */
const kernelDirs = ["linux/kernel", "containers/runtime", "e2e"].map((dir) =>
  path.join("test", dir, path.sep),
);

/** Returns the test files whose results depend on the kernel they run on. */
export function kernelTests(root: string, files: readonly TestFile[]): readonly TestFile[] {
  const fixture = path.join("test", "support", "netns-fixture.ts");
  return files.filter(
    ({ source, needs }) =>
      kernelDirs.some((dir) => source.startsWith(dir)) ||
      needs.length > 0 ||
      importsOf(root, source).has(fixture),
  );
}

/**
 * Whether any file imports the given module from test/support/peers. Guests have no network, so the module's
 * downloads must be fetched before a guest starts.
 */
export function usesPeer(root: string, files: readonly TestFile[], peer: string): boolean {
  return files.some(({ source }) => importsOf(root, source).has(path.join("test", "support", "peers", peer)));
}

/** Returns `source` and all files under `test` that it transitively imports. */
function importsOf(root: string, source: string): ReadonlySet<string> {
  const found = new Set([source]);
  for (const file of found) {
    const text = readFileSync(path.join(root, file), "utf8");
    for (const [, target = ""] of text.matchAll(/^(?:import|export)\b[^;]*?from\s+"(\.[^"]+)"/gms)) {
      const imported = path.join(path.dirname(file), target);
      if (imported.startsWith(`test${path.sep}`)) found.add(imported);
    }
  }
  return found;
}
