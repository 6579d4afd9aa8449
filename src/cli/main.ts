#!/usr/bin/env -S node --
// The `weft` command: its options, its requests to the daemon, and its output.
// Start with program.ts, which lists the commands.
// May import: ui, lab, daemon, engines, images, api, runtime, policy, kernel, core.

// Node needs `--` before this file's name. Otherwise it obeys an --env-file anywhere in weft's arguments, and NODE_OPTIONS in a
// container's variables would run code on the host.

import { dirname, join } from "node:path";
import { refuseDebugger } from "../core/index.ts";
import { loadBundle } from "./code-cache.ts";
import { signalStatus } from "./failures.ts";

refuseDebugger();

process.stdout.on("error", (error) => {
  // The reader is gone, as in `weft ps | head -1`. Other programs end without a message, too.
  if ("code" in error && error.code === "EPIPE") process.exit(signalStatus("SIGPIPE"));
  process.stderr.write(`weft: cannot write to standard output: ${error.message}\n`);
  process.exit(1);
});

// An error message that cannot be written does not change the exit status.
process.stderr.on("error", () => {});

process.exitCode = 1; // for a command that nothing would ever end
const argv = process.argv.slice(2);
const load = <Exports>(name: string) => loadBundle<Exports>(join(dirname(__filename), name)).exports; // this file runs as main.cjs
// Engines start the plugins for each connection of a container, so these load without the other commands.
const status = ["cni", "netavark"].includes(argv[0] ?? "")
  ? load<typeof import("./plugins.ts")>("plugins.cjs").runPlugin(argv)
  : load<typeof import("./program.ts")>("program.cjs").runCli(argv);
void status.then((code) => {
  process.exitCode = code;
});
