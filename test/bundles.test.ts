import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { builtFile } from "./support/build.ts";

/** Returns the source of a bundle file and everything it statically imports. */
function loadedBy(file: string): string {
  const text = readFileSync(builtFile(`bundle/${file}`), "utf8");
  const imported = [...text.matchAll(/^(?:import|\} from|import .* from) "\.\/([^"]+)";$/gm)];
  return [text, ...imported.map(([, name = ""]) => loadedBy(name))].join("\n");
}

test("keeps zod, which is slow to load, out of the CLI, client and worker bundles", () => {
  const commandLine = ["program.cjs", "plugins.cjs", "container-streams.cjs", "kernel.cjs", "lab.cjs"];
  const threads = ["dns-worker.js", "proxy-worker.js", "monitor-worker.js"];
  const files = [...commandLine, "client.js", ...threads, "daemon.cjs"];
  assert.deepEqual(
    files.filter((file) => loadedBy(file).includes("ZodError")),
    ["daemon.cjs"],
  );
});

test("only the UI bundle contains the network map code", () => {
  const files = ["program.cjs", "plugins.cjs", "lab.cjs", "daemon.cjs", "ui.cjs"];
  assert.deepEqual(
    files.filter((file) => loadedBy(file).includes("digraph weft")),
    ["ui.cjs"],
  );
  assert.doesNotMatch(loadedBy("ui.cjs"), /"(koffi|lmdb)"|dagre|preact/);
});

test("keeps the daemon's source small, because it stays in memory", () => {
  const source = loadedBy("daemon.cjs");
  assert.ok(!source.includes("Eingabe"), "the bundle contains zod's translations");
  assert.equal(Buffer.byteLength(source), source.length, "non-ASCII text can double the size of a V8 string");
});

test("one process can load two bundles that make system calls", () => {
  execFileSync(process.execPath, ["-e", 'require("./kernel.cjs"); require("./daemon.cjs")'], {
    cwd: builtFile("bundle"),
  });
});
