import { closeSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { WeftClient } from "../../api/client/index.ts";
import { type Dirs, enableUnitCommand, hasSystemdUnit, isWeftError, socketPath } from "../../core/index.ts";
import { spawnDaemon } from "../daemon-process/spawn-weft.ts";
import type { CliContext } from "../framework/context.ts";
import { markLocalOnly } from "../framework/local-only.ts";
import { ExitError, errorLine } from "../messages/failures.ts";
import { addDaemonOptions, type DaemonOptions, daemonArguments, dirsOf } from "../options/daemon-options.ts";

/** `weft up` starts the daemon in the background and waits until it is ready. */
export function upCommand(command: Command, context: CliContext): void {
  addDaemonOptions(markLocalOnly(command, context))
    .addHelpText("after", examples)
    .action(async (options: DaemonOptions) => {
      const dirs = dirsOf(options, context);
      await requireNoDaemon(socketPath(dirs.run));
      mkdirSync(dirs.run, { recursive: true, mode: 0o755 });
      const log = join(dirs.run, "daemon.log");
      const output = openSync(log, "a", 0o640);
      const { args, netns } = daemonArguments(options, context);
      const daemon = await spawnDaemon(args, netns, output).finally(() => closeSync(output));
      const readiness = await daemon.readiness;
      if (readiness === undefined) throw new ExitError(1, await exitReason(await daemon.exited, log, dirs));
      if ("error" in readiness) throw new ExitError(1, readiness.error);
      daemon.child.unref();
      await context.printWarnings(readiness.warnings);
      if (hasSystemdUnit(socketPath(dirs.run)))
        await context.printWarnings([
          `this daemon is not managed by systemd and will not start at boot. To use systemd, run \`weft down && ${enableUnitCommand}\``,
        ]);
    });
}

const examples = `
Examples:
  weft up
  weft up --root /srv/weft --config /etc/weft/weft.json
  weft up --netns /run/netns/lab --root /tmp/lab/root --run /tmp/lab/run`;

/** Throws if a daemon is already running. This is clearer than the lock error from a second daemon. */
async function requireNoDaemon(socket: string): Promise<void> {
  try {
    const { Pid } = await new WeftClient({ socketPath: socket }).info();
    throw new ExitError(1, `a daemon is already running at ${socket} (PID ${Pid})`);
  } catch (error) {
    if (!isWeftError(error, "DAEMON_UNREACHABLE")) throw error;
  }
}

/** Builds the error message for a daemon that exited without reporting readiness. */
async function exitReason(status: number, log: string, dirs: Dirs): Promise<string> {
  if (status > 128) {
    // Killed by a signal. A corrupt store can cause this, because LMDB memory-maps it.
    try {
      const { checkStore } = await import("../../daemon/index.ts");
      await checkStore(dirs);
    } catch (error) {
      return errorLine(error);
    }
  }
  const lastLine = readFileSync(log, "utf8").trimEnd().split("\n").at(-1) ?? "";
  const cause = lastLine === "" ? `nothing was logged to ${log}` : `${lastLine} (see ${log})`;
  return `the daemon exited with code ${status} during startup: ${cause}`;
}
