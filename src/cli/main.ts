#!/usr/bin/env -S node --
// The `weft` command: its options, its requests to the daemon, and its output.
// Start with program.ts, which lists the commands.
// May import: lab, daemon, engines, images, api, runtime, kernel, core.

// Node needs `--` before this file's name. Otherwise it obeys an --env-file anywhere in weft's arguments, and NODE_OPTIONS in a
// container's variables would run code on the host.

import { refuseDebugger } from "../core/index.ts";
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
// Engines start the plugins for each connection of a container, so these load without the other commands.
const status = ["cni", "netavark"].includes(argv[0] ?? "")
  ? import("./plugins.ts").then(({ runPlugin }) => runPlugin(argv))
  : import("./program.ts").then(({ runCli }) => runCli(argv));
void status.then((code) => {
  process.exitCode = code;
});
