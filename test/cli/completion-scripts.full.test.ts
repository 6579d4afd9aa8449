import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { type CompletionShell, completionScripts } from "../../src/cli/commands/completion.ts";
import { fakeService, sampleNetwork, sampleSummary } from "../api/fake-service.ts";
import { withDir, withServer } from "../api/http-fixture.ts";
import { weftProgram } from "./weft-program.ts";

const service = {
  networks: () => ["web", "back"].map((Name) => ({ ...sampleNetwork, Name })),
  containers: () => ["db", "dns"].map((Name) => ({ ...sampleSummary, Name })),
};

/** For each shell, builds a command that prints the completions for the given lines. */
const drivers: Readonly<
  Record<CompletionShell, (script: string, lines: readonly string[]) => readonly string[]>
> = {
  bash: (script, lines) => {
    const ask = `ask() {
      COMP_LINE=$1 COMP_POINT=\${#1} COMPREPLY=()
      _weft
      printf '%s|' "\${COMPREPLY[@]}"; echo
    }`;
    const calls = lines.map((line) => `ask '${line}'`);
    return ["bash", "--norc", "--noprofile", "-c", [`source ${script}`, ask, ...calls].join("\n")];
  },
  // zsh doesn't complete without a terminal, so stub its completion functions to print the candidates.
  zsh: (script, lines) => {
    const ask = `compdef() { : }
    compadd() { while [[ $1 != -- ]]; do shift; done; shift; printf '%s|' "$@" }
    compset() { return 1 }
    _files() { printf 'files%s|' "$*" }
    _command_names() { printf 'commands|' }
    ask() {
      words=("\${(@s: :)1}") CURRENT=\${#words}
      _weft; echo
    }`;
    const calls = lines.map((line) => `ask '${line}'`);
    return ["zsh", "-f", "-c", [ask, `source ${script}`, ...calls].join("\n")];
  },
  fish: (script, lines) => {
    const calls = lines.map(
      (line) => `complete -C '${line}' | string replace -r '\\t.*' '' | string join '|'; echo`,
    );
    return ["fish", "--no-config", "-c", [`source ${script}`, ...calls].join("\n")];
  },
};

const lines = [
  "weft netw",
  "weft network c",
  "weft network rm ",
  "weft run --network=w",
  "weft stop d",
  "weft up --root sub",
];

/** Expected completions for each line. Bash replaces only the text after the last `=`. */
const expected: Readonly<Record<CompletionShell, readonly string[]>> = {
  bash: ["network|", "create|connect|", "web|back|", "web|", "db|dns|", "sub-folder|"],
  zsh: ["network|", "create|connect|", "web|back|", "--network=web|", "db|dns|", "files-/|"],
  fish: ["network", "connect|create", "back|web", "--network=web", "db|dns", "sub-folder/"],
};

for (const shell of ["bash", "zsh", "fish"] as const) {
  test(`${shell} completes commands, options and names`, () =>
    withServer(fakeService(service).service, ({ socketPath }) =>
      withDir(async (dir) => {
        const script = path.join(dir, "weft.script");
        writeFileSync(script, completionScripts[shell]);
        const weft = `#!/bin/sh\nexec ${process.execPath} ${weftProgram} "$@"\n`;
        writeFileSync(path.join(dir, "weft"), weft, { mode: 0o755 });
        mkdirSync(path.join(dir, "sub-folder"));
        const [program = "", ...args] = drivers[shell](script, lines);
        const child = spawn(program, args, {
          cwd: dir,
          env: {
            PATH: `${dir}:${path.dirname(process.execPath)}:/usr/bin:/bin`,
            HOME: dir,
            WEFT_HOST: socketPath,
          },
          stdio: ["ignore", "pipe", "pipe"],
        });
        const [printed, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
        assert.equal(stderr, "");
        assert.deepEqual(
          printed
            .trimEnd()
            .split("\n")
            .map((line) => line.trim())
            .filter((line) => line !== ""),
          expected[shell],
        );
      }),
    ));
}
