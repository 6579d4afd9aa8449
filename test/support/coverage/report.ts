import { readdirSync, readFileSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/**
 * Minimum line coverage, in percent. These directories hold long-running logic that the
 * end-to-end tests exercise only indirectly.
 */
const minPercent: Readonly<Record<string, number>> = { services: 85, cluster: 85, engines: 85 };

/** A file's number of code lines, and its uncovered line numbers (1-based). */
export interface FileCoverage {
  readonly file: string;
  readonly lines: number;
  readonly missed: readonly number[];
}

/** Merges a file's line coverage across processes, ignoring imports, comments and lone brackets. */
export function coverageOf(
  file: string,
  text: string,
  runs: readonly Pick<Profiler.ScriptCoverage, "functions">[],
): FileCoverage {
  const hasRun = new Uint8Array(text.length);
  const inRun = new Uint8Array(text.length);
  const lines = [...text.matchAll(/^[ \t]*(\S.*)?$/gm)].flatMap(({ 0: whole, 1: code = "", index }, at) =>
    /^(\/\/|\/?\*|import |export (\*|\{)|[\])};,]*$)/.test(code)
      ? []
      : [{ number: at + 1, offset: index + whole.length - code.length }],
  );
  for (const { functions } of runs) {
    // V8 lists outer ranges first, so nested ranges override them.
    for (const { ranges } of functions)
      for (const { startOffset, endOffset, count } of ranges)
        inRun.fill(Math.sign(count), startOffset, endOffset);
    for (const { offset } of lines) hasRun[offset] ||= inRun[offset] ?? 0;
  }
  return {
    file,
    lines: lines.length,
    missed: lines.filter(({ offset }) => hasRun[offset] === 0).map(({ number }) => number),
  };
}

/** Loads the V8 coverage dumps in `records` and returns line coverage for each file in `sources`. */
export function readCoverage(records: string, sources: string): readonly FileCoverage[] {
  const runs = new Map<string, Profiler.ScriptCoverage[]>();
  for (const name of readdirSync(records)) {
    const scripts: Profiler.ScriptCoverage[] = JSON.parse(readFileSync(join(records, name), "utf8"));
    for (const script of scripts) runs.set(script.url, [...(runs.get(script.url) ?? []), script]);
  }
  const files = readdirSync(sources, { recursive: true, encoding: "utf8" }).filter(
    (file) => file.endsWith(".ts") && !file.startsWith("cli/ui/page/"),
  );
  return files.sort().map((file) => {
    const path = join(sources, file);
    // Node replaces types with spaces, so offsets stay the same and types don't count as code.
    const code = stripTypeScriptTypes(readFileSync(path, "utf8"));
    return coverageOf(file, code, runs.get(pathToFileURL(path).href) ?? []);
  });
}

/** Formats one line per src/ directory and reports whether all thresholds are met. */
export function reportCoverage(files: readonly FileCoverage[]): {
  readonly text: string;
  readonly passed: boolean;
} {
  const dirs = [
    ...new Set(files.filter(({ file }) => file.includes("/")).map(({ file }) => file.split("/")[0] ?? "")),
  ];
  const rows = dirs.map((dir) => {
    const own = files.filter(({ file }) => file.startsWith(`${dir}/`));
    const lines = own.reduce((sum, file) => sum + file.lines, 0);
    const percent = (100 * own.reduce((sum, file) => sum + file.lines - file.missed.length, 0)) / lines;
    const min = minPercent[dir] ?? 0;
    const shortfall = percent < min ? `: below the required ${min} %` : "";
    return {
      passed: shortfall === "",
      text: `${dir.padEnd(12)}${percent.toFixed(1).padStart(5)} % of ${lines} lines${shortfall}`,
    };
  });
  return { text: rows.map(({ text }) => text).join("\n"), passed: rows.every(({ passed }) => passed) };
}
