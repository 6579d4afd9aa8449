import { resolve } from "node:path";
import type { Command } from "commander";
import { isWeftError, socketPath } from "../../core/index.ts";
import { defaultContext } from "../contexts/context-file.ts";
import { ServiceManager } from "../daemon-process/service-manager.ts";
import { ReadinessReport, spawnDaemon } from "../daemon-process/spawn-weft.ts";
import type { CliContext } from "../framework/context.ts";
import { markLocalOnly } from "../framework/local-only.ts";
import { ExitError, errorLine, UsageError } from "../messages/failures.ts";
import { addDaemonOptions, type DaemonOptions, daemonArguments, dirsOf } from "../options/daemon-options.ts";

export function daemonCommand(command: Command, context: CliContext): void {
  // Ignore the selected context, so that `weft context use` can't stop the daemon from starting at boot.
  command.hook("preAction", () => {
    context.daemon.context ??= defaultContext;
  });
  addDaemonOptions(markLocalOnly(command, context))
    .option("--check-config", "Check the configuration file and exit")
    .addHelpText(
      "after",
      "\nSIGTERM, SIGINT and SIGHUP stop the daemon and leave containers running. A second signal forces\nan immediate exit. SIGPWR indicates a host shutdown: the daemon notifies the cluster, stops all\ncontainers and exits.",
    )
    .action(async (options: DaemonOptions & { readonly checkConfig?: boolean }) => {
      if (options.checkConfig === true) await checkConfigFile(options, context);
      else await runAndReport(options, context);
    });
}

async function checkConfigFile({ config }: DaemonOptions, { environment }: CliContext): Promise<void> {
  if (config === undefined) throw new UsageError("--check-config requires --config FILE");
  const { readConfig } = await import("../../daemon/index.ts");
  readConfig(resolve(environment.cwd(), config));
}

const stoppingStatus = "Stopping; containers and networks stay up";

/** Runs the daemon and reports its readiness to the parent process and the service manager. */
async function runAndReport(options: DaemonOptions, context: CliContext): Promise<void> {
  const { cwd, env } = context.environment;
  const report = new ReadinessReport(env);
  // Pass the real process.env, so that the systemd notification socket can be hidden from child processes.
  const manager = await ServiceManager.of(process.env, (message) => void context.printError(message));
  using cleanup = new DisposableStack();
  cleanup.defer(() => manager.close());
  try {
    if (options.netns !== undefined) return await runInNetns(options, context, report, manager);
    manager.status("Restoring networks and containers");
    const dirs = dirsOf(options, context);
    const { runDaemon } = await import("../../daemon/index.ts");
    await runDaemon({
      ...dirs,
      config: options.config === undefined ? undefined : resolve(cwd(), options.config),
      onReady: (warnings, probes) => {
        report.send({ pid: process.pid, warnings });
        manager.ready(`Listening on ${socketPath(dirs.run)}`);
        void manager.feedWatchdog(probes);
      },
      onStopping: () => manager.stopping(stoppingStatus),
    });
  } catch (cause) {
    const error = isWeftError(cause, "CONTROLLER_RUNNING")
      ? new ExitError(
          1,
          `${cause.message}. If it is a daemon, stop it with \`weft down\` (containers keep running)`,
          { cause },
        )
      : cause;
    report.send({ error: errorLine(error) });
    if (errorLine(error) !== "") manager.status(errorLine(error));
    throw error;
  }
}

/**
 * Runs the daemon in a child process, because a process can't move all its threads into another network
 * namespace. Forwards signals to the child and relays its readiness.
 */
async function runInNetns(
  options: DaemonOptions,
  context: CliContext,
  report: ReadinessReport,
  manager: ServiceManager,
): Promise<void> {
  const { args, netns } = daemonArguments(options, context);
  const { child, exited, readiness } = await spawnDaemon(args, netns, "inherit");
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGPWR", "SIGQUIT"] as const) {
    process.on(signal, () => {
      manager.stopping(stoppingStatus);
      child.kill(signal);
    });
  }
  const result = await readiness;
  if (result !== undefined) report.send(result);
  if (result !== undefined && "pid" in result) manager.ready(`Running as PID ${result.pid} in ${netns}`);
  void manager.feedWatchdog([]); // systemd would only kill this process, which cannot fix a hung child
  const status = await exited;
  if (status === 0) return;
  // Don't repeat an error that the child has already printed.
  const hasPrinted = result !== undefined && "error" in result;
  throw new ExitError(status, hasPrinted ? "" : `the daemon exited with code ${status}`);
}
