import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import type { KernelNeed } from "../kernel-needs.ts";

export interface TestFile {
  /** The path from the repository root, such as `test/e2e/boot.test.ts`. */
  readonly source: string;
  /** The kernel features that the file declares with `needsKernel`. */
  readonly needs: readonly KernelNeed[];
}

/**
 * Finds the test files under `root`/test whose path contains any of `filters`. If `filters` is empty, returns
 * every test file.
 */
export function findTestFiles(root: string, filters: readonly string[]): readonly TestFile[] {
  return readdirSync(path.join(root, "test"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => path.join("test", name))
    .filter((source) => filters.length === 0 || filters.some((filter) => source.includes(filter)))
    .sort()
    .map((source) => ({
      source,
      needs: neededFeatures(source, readFileSync(path.join(root, source), "utf8")),
    }));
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
  const name = /^"(.*)"$/.exec(quoted)?.[1];
  if (name === undefined) throw new Error(`${file}: needsKernel(…) takes string literals, not ${quoted}`);
  return name as KernelNeed; // unmetNeeds rejects unknown names. Loading it here would slow down every run.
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

/** Whether any of the files imports `module`, a path from the repository root, directly or through a fixture. */
export function usesModule(root: string, files: readonly TestFile[], module: string): boolean {
  return files.some(({ source }) => importsOf(root, source).has(module));
}

/**
 * Whether a test needs `npm run build`. Slow and end-to-end tests always get a build, because they can load its
 * files through weft itself, such as the fast path's eBPF object.
 */
export function needsBuild(root: string, files: readonly TestFile[]): boolean {
  const isEndToEnd = ({ source }: TestFile) => source.startsWith("test/e2e/");
  return files.some(isFull) || files.some(isEndToEnd) || usesModule(root, files, "test/support/build.ts");
}

export function isFull({ source }: TestFile): boolean {
  return source.endsWith(".full.test.ts");
}

/** Returns `source` and all files under `test` that it transitively imports. */
function importsOf(root: string, source: string): ReadonlySet<string> {
  const found = new Set([source]);
  for (const file of found) {
    const text = readFileSync(path.join(root, file), "utf8");
    for (const [, target = ""] of text.matchAll(
      /^(?:import|export)\b(?! type )[^;]*?from\s+"(\.[^"]+)"/gms,
    )) {
      const imported = path.join(path.dirname(file), target);
      if (imported.startsWith(`test${path.sep}`)) found.add(imported);
    }
  }
  return found;
}
