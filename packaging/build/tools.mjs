// File and process helpers for the package build.
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

/** A failure that is reported without a stack trace. */
export class BuildError extends Error {}

/** A download or tool is out of reach, so a local build may do without it. Never a failed verification. */
export class Unavailable extends BuildError {}

/** Runs a command and returns its stdout. Throws `Failure` with its stderr if it fails. */
export function run(program, args, Failure = BuildError) {
  const { error, status, stdout, stderr } = spawnSync(program, args, { encoding: "utf8" });
  if (status !== 0) throw new Failure(`${program} failed: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

export function isInstalled(program) {
  return spawnSync(program, ["--version"]).error === undefined;
}

/** Runs synchronous `work` with a temporary directory. */
export function withTempDir(work) {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-build-"));
  return work(dir.path);
}

/** Copies a file or directory, leaving out source maps, V8 code caches and .gitignore files. */
export function copy(from, to) {
  const filter = (file) => !/\.(map|cache|gitignore)$/.test(file);
  cpSync(from, to, { recursive: true, verbatimSymlinks: true, filter });
}

export function write(file, content) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, content);
}

export function readJson(file) {
  return JSON.parse(readFileSync(file, "utf8"));
}

export function sha256(bytes) {
  return createHash("sha256").update(bytes).digest("hex");
}
