#!/usr/bin/env -S node --
// The `weft` CLI: option parsing, daemon requests and output.
// Start with program.ts, which lists the commands.
// May import: cli/lab, cli/ui, daemon, engines, containers/images, containers/runtime, api,
// network/policy-rules, linux/kernel, core.

// The `--` in the shebang is required. Without it, Node honors --env-file anywhere in weft's arguments, so
// NODE_OPTIONS in a container's env file could run code on the host.

import { dirname, join } from "node:path";
import { disableDebugger } from "../core/index.ts";
import { loadBundle } from "./code-cache.ts";
import { signalExitCode } from "./messages/failures.ts";

disableDebugger();

process.stdout.on("error", (error) => {
  // The pipe was closed, as in `weft ps | head -1`. Exit silently like other Unix tools.
  if ("code" in error && error.code === "EPIPE") process.exit(signalExitCode("SIGPIPE"));
  process.stderr.write(`weft: cannot write to standard output: ${error.message}\n`);
  process.exit(1);
});

// Failing to write an error message must not change the exit code.
process.stderr.on("error", () => {});

process.exitCode = 1; // in case the command's promise never settles
const argv = process.argv.slice(2);
const load = <Exports>(name: string) => loadBundle<Exports>(join(dirname(__filename), name)).exports; // this file runs as main.cjs
// Container engines run the CNI or netavark plugin on every network attach, so the plugins have a separate
// bundle that starts faster.
const status = ["cni", "netavark"].includes(argv[0] ?? "")
  ? load<typeof import("./plugins.ts")>("plugins.cjs").runPlugin(argv)
  : load<typeof import("./program.ts")>("program.cjs").runCli(argv);
void status.then((code) => {
  process.exitCode = code;
});
