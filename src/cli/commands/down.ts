import { join, resolve } from "node:path";
import type { Command } from "commander";
import {
  type Dirs,
  defaultDirs,
  isWeftError,
  openDescriptor,
  readOrEmpty,
  socketPath,
  systemClock,
  waitUntil,
} from "../../core/index.ts";
import { spawnWeft, waitForExit } from "../daemon-process/spawn-weft.ts";
import { requireRoot } from "../foreground/attach.ts";
import type { CliContext } from "../framework/context.ts";
import { markLocalOnly } from "../framework/local-only.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import {
  addDaemonOptions,
  addDirOptions,
  type DirOptions,
  dirsOf,
  socketOf,
} from "../options/daemon-options.ts";

interface DownOptions extends DirOptions {
  readonly purge?: boolean;
  readonly volumes?: boolean;
  readonly force?: boolean;
  readonly shutdown?: boolean;
  readonly netns?: string;
}

export function downCommand(command: Command, context: CliContext): void {
  addDirOptions(markLocalOnly(command, context))
    .option("--purge", "Remove all containers, networks, images and other weft data, except named volumes")
    .option("--volumes", "With --purge, also delete named volumes")
    .option("-f, --force", "Do not ask for confirmation with --purge")
    .option("--shutdown", "Prepare for host shutdown: reschedule tasks immediately and stop all containers")
    .option("--netns <path>", "Network namespace to purge if the daemon is not running")
    .addHelpText(
      "after",
      "\nWithout --purge, containers and networks stay up. Run `weft up` to resume managing them.",
    )
    .action(async (options: DownOptions) => {
      if (options.volumes && !options.purge) throw new UsageError("--volumes requires --purge");
      requireRoot(context.environment, "weft down requires root to stop the daemon. Run it with sudo");
      context.daemon.host = socketOf(options, context);
      const daemon = await runningDaemon(context);
      if (options.purge === true) await purge(daemon, options, context);
      else if (daemon !== undefined) await stopDaemon(daemon.pid, options.shutdown ? "SIGPWR" : "SIGTERM");
      else throw new ExitError(1, `no daemon is running at ${context.socketPath}`);
    });
}

interface RunningDaemon {
  readonly pid: number;
  readonly dirs: Dirs;
}

/** Finds the running daemon. Throws if it is in another container, where PIDs and paths differ. */
async function runningDaemon(context: CliContext): Promise<RunningDaemon | undefined> {
  try {
    const { Pid, RootDir, RunDir } = await context.client.info();
    const { lockHolder } = await import("../../linux/kernel/index.ts");
    if (lockHolder(join(RootDir, "lock")) !== Pid)
      throw new ExitError(
        1,
        `the daemon at ${context.socketPath} is running in another container. Run weft down in that container`,
      );
    return { pid: Pid, dirs: { root: RootDir, run: RunDir } };
  } catch (error) {
    if (isWeftError(error, "DAEMON_UNREACHABLE")) return undefined;
    throw error;
  }
}

async function purge(
  daemon: RunningDaemon | undefined,
  options: DownOptions,
  context: CliContext,
): Promise<void> {
  const dirs = daemon?.dirs ?? dirsOf(options, context);
  if (daemon === undefined) requireExplicitDirs(options, context);
  else {
    const { networkLossWarnings, assertNoForeignFiles } = await import("../../daemon/index.ts");
    assertNoForeignFiles(dirs); // before stopping the daemon
    const { client } = context;
    await context.printWarnings(await networkLossWarnings(await client.engines(), await client.containers()));
  }
  const volumes = `Named volumes will be ${options.volumes ? "DELETED" : "kept"}.`;
  const warning = `This will remove all containers, anonymous volumes, images and networks in ${dirs.root}. ${volumes}`;
  if (options.force !== true) await confirm(warning, context);
  const args = ["__purge", dirs.root, dirs.run];
  if (options.volumes) args.push("--volumes");
  if (options.force) args.push("--force");
  if (daemon !== undefined) args.push("--warned");
  // Open the daemon's network namespace now, because /proc/PID disappears when the daemon exits.
  using netns = daemon === undefined ? undefined : openDescriptor(`/proc/${daemon.pid}/ns/net`, "r");
  if (daemon !== undefined) await stopDaemon(daemon.pid);
  const path = netns === undefined ? options.netns : `/proc/self/fd/${netns.fd}`;
  const child = await spawnWeft(
    args,
    path === undefined ? undefined : resolve(context.environment.cwd(), path),
    { stdio: "inherit" },
  );
  const status = await waitForExit(child);
  if (status !== 0) throw new ExitError(status);
}

async function confirm(warning: string, context: CliContext): Promise<void> {
  if (!(await context.confirm(warning)))
    throw new ExitError(1, "nothing was removed. Use --force to skip the confirmation prompt");
}

/**
 * Without a running daemon, there is no way to tell which directories belong to the socket. The user must
 * therefore pass both --root and --run, unless all paths are the defaults.
 */
function requireExplicitDirs({ root, run }: DownOptions, { socketPath: socket }: CliContext): void {
  const isNamed = root !== undefined && run !== undefined;
  const isDefault = root === undefined && run === undefined && socket === socketPath(defaultDirs.run);
  if (isNamed || isDefault) return;
  throw new ExitError(
    1,
    `no daemon is running at ${socket}. Specify the directories to purge with --root and --run`,
  );
}

/** How long the daemon may take to stop. With SIGPWR, it also waits for containers to exit. */
const stopTimeoutsMs = { SIGTERM: 30_000, SIGPWR: 90_000 };
const exitPollMs = 20;

/** Signals the daemon and polls until it exits, since Node can only wait on child processes. */
async function stopDaemon(pid: number, signal: "SIGTERM" | "SIGPWR" = "SIGTERM"): Promise<void> {
  const timeoutMs = stopTimeoutsMs[signal];
  process.kill(pid, signal);
  if (!(await waitUntil(systemClock, { timeoutMs, intervalMs: exitPollMs }, () => !isRunning(pid))))
    throw new ExitError(1, `the daemon (PID ${pid}) is still running ${timeoutMs / 1000}s after ${signal}`);
}

function isRunning(pid: number): boolean {
  const stat = readOrEmpty(`/proc/${pid}/stat`); // empty if the process no longer exists
  // The state field follows the process name, which may contain parentheses. Z means zombie
  // (proc_pid_stat(5)).
  return stat !== "" && stat.charAt(stat.lastIndexOf(")") + 2) !== "Z";
}

/** `weft __purge ROOT RUN`, which `weft down --purge` starts in the daemon's network namespace. */
export function purgeCommand(command: Command, context: CliContext): void {
  command
    .argument("<root>")
    .argument("<run>")
    .option("--volumes")
    .option("--force")
    .option("--warned", "Skip the warning about containers losing their networks")
    .action(async (root: string, run: string, options: DownOptions & { readonly warned?: boolean }) => {
      const { purgeHost } = await import("../../daemon/index.ts");
      const dirs = { root, run };
      const leftovers = new Set<string>();
      const kept = await purgeHost(dirs, {
        volumes: options.volumes === true,
        onLeftover: (message) => leftovers.add(message),
        warn: (warnings) => context.printWarnings(warnings),
        async confirm(warnings) {
          if (options.warned || warnings.length === 0) return;
          await context.printWarnings(warnings);
          if (!options.force) await confirm("These containers will lose their weft networks.", context);
        },
      }).finally(() => context.printWarnings([...leftovers]));
      if (kept !== undefined)
        await context.print(
          `Kept the named volumes in ${kept}. To delete them, purge again with --volumes.\n`,
        );
      if (leftovers.size > 0) throw new ExitError(1, "purge incomplete. Clean up the items above manually");
    });
}

/** `weft __shutdown`, which weft-shutdown.service runs with the daemon's options. */
export function shutdownCommand(command: Command, context: CliContext): void {
  addDaemonOptions(command).action(async (options: DirOptions) => {
    const { stopWithoutDaemon } = await import("../../daemon/index.ts");
    await stopWithoutDaemon(dirsOf(options, context).root);
  });
}
