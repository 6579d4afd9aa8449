import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryFolder } from "./fixture-file.ts";

/** Returns the text of a bundled file and of the files that it loads at its start. */
function loadedBy(file: string): string {
  const text = readFileSync(join(repositoryFolder(), "dist/bundle", file), "utf8");
  const imported = [...text.matchAll(/^(?:import|\} from|import .* from) "\.\/([^"]+)";$/gm)];
  return [text, ...imported.map(([, name = ""]) => loadedBy(name))].join("\n");
}

test("the command line, the client and the threads start without zod, which takes long to load", () => {
  const commandLine = [
    "program.cjs",
    "plugins.cjs",
    "command-streams.js",
    "kernel.js",
    "runtime.js",
    "lab.js",
  ];
  const threads = ["dns-worker.js", "proxy-worker.js", "monitor-worker.js"];
  const files = [...commandLine, "client.js", ...threads, "daemon.js"];
  assert.deepEqual(
    files.filter((file) => loadedBy(file).includes("ZodError")),
    ["daemon.js"],
  );
});

test("only ui and graph load the map, which needs no native module", () => {
  const files = ["program.cjs", "plugins.cjs", "lab.js", "daemon.js", "ui.js"];
  assert.deepEqual(
    files.filter((file) => loadedBy(file).includes("digraph weft")),
    ["ui.js"],
  );
  assert.doesNotMatch(loadedBy("ui.js"), /"(koffi|lmdb)"|dagre|preact/);
});
