import { type Command, CommanderError, Option } from "commander";
import { defaultDirs, socketPath, startFailureCode, weftVersion } from "../core/index.ts";
import { attachCommand } from "./commands/attach.ts";
import { captureCommand } from "./commands/capture.ts";
import { clusterCommand } from "./commands/cluster.ts";
import { completeCommand } from "./commands/complete.ts";
import { completionCommand } from "./commands/completion.ts";
import { contextCommand } from "./commands/context.ts";
import { daemonCommand } from "./commands/daemon.ts";
import { doctorCommand } from "./commands/doctor.ts";
import { downCommand, purgeCommand, shutdownCommand } from "./commands/down.ts";
import { driftCommand } from "./commands/drift.ts";
import { engineCommand } from "./commands/engine.ts";
import { eventsCommand } from "./commands/events.ts";
import { execCommand } from "./commands/exec.ts";
import { flowsCommand } from "./commands/flows.ts";
import { graphCommand } from "./commands/graph.ts";
import { imageCommand } from "./commands/image.ts";
import { infoCommand, metricsCommand, versionCommand } from "./commands/info.ts";
import { containerInspectCommand, inspectCommand } from "./commands/inspect.ts";
import { labCommand } from "./commands/lab.ts";
import {
  killCommand,
  restartCommand,
  rmCommand,
  startCommand,
  stopCommand,
  waitCommand,
} from "./commands/lifecycle.ts";
import { loginCommand, logoutCommand } from "./commands/login.ts";
import { logsCommand } from "./commands/logs.ts";
import { networkCommand } from "./commands/network.ts";
import { nodeCommand } from "./commands/node.ts";
import { planCommand } from "./commands/plan.ts";
import { policyCommand } from "./commands/policy.ts";
import { portCommand } from "./commands/port.ts";
import { portForwardCommand } from "./commands/port-forward.ts";
import { psCommand } from "./commands/ps.ts";
import { createCommand, runCommand } from "./commands/run.ts";
import { sandboxCommand } from "./commands/sandbox.ts";
import { secretCommand } from "./commands/secret.ts";
import { serviceCommand } from "./commands/service.ts";
import { stackCommand } from "./commands/stack.ts";
import { statsCommand } from "./commands/stats.ts";
import { statusCommand } from "./commands/status.ts";
import { storeCommand } from "./commands/store.ts";
import { systemCommand } from "./commands/system.ts";
import { topCommand } from "./commands/top.ts";
import { traceCommand } from "./commands/trace.ts";
import { uiCommand } from "./commands/ui.ts";
import { upCommand } from "./commands/up.ts";
import { volumeCommand } from "./commands/volume.ts";
import { webhookCommand } from "./commands/webhook.ts";
import { changesManagers, isClusterWide } from "./framework/command-scope.ts";
import { CliContext, type CliEnvironment, processEnvironment } from "./framework/context.ts";
import { addOneNodeNote } from "./framework/one-node-note.ts";
import { WeftCommand } from "./framework/weft-command.ts";
import { ExitError, UsageError } from "./messages/failures.ts";
import { serveConnections } from "./ssh/serve-connections.ts";

interface CommandEntry {
  readonly name: string;
  /** The equivalent Docker command name. */
  readonly alias?: string;
  readonly summary: string;
  /** Adds the command's options and its action. */
  readonly configure: (command: WeftCommand, context: CliContext) => void;
}

const otherHeading = "Other:";

/** All commands, grouped by their heading in `weft --help`. */
const commands: Readonly<Record<string, readonly CommandEntry[]>> = {
  "Applications:": [
    { name: "stack", summary: "Deploy and manage stacks from Compose files", configure: stackCommand },
    { name: "service", summary: "Inspect, scale and update services", configure: serviceCommand },
    { name: "secret", summary: "Manage secrets", configure: secretCommand("secret") },
    {
      name: "config",
      summary: "Manage service configuration files",
      configure: secretCommand("config"),
    },
    {
      name: "port-forward",
      summary: "Forward local ports to a service, task or container",
      configure: portForwardCommand,
    },
  ],
  "Monitoring and troubleshooting:": [
    { name: "status", summary: "Summarize problems, nodes, networks and services", configure: statusCommand },
    { name: "trace", summary: "Trace a packet's path to diagnose connectivity", configure: traceCommand },
    { name: "ui", summary: "Open a live network map in the browser", configure: uiCommand },
    { name: "flows", summary: "Show traffic flows and policy denials", configure: flowsCommand },
    { name: "events", summary: "Stream events in real time", configure: eventsCommand },
    { name: "stats", summary: "Show container network, CPU and memory usage", configure: statsCommand },
    { name: "webhook", summary: "Get notified of problems", configure: webhookCommand },
    { name: "doctor", summary: "Check the kernel and the host for problems", configure: doctorCommand },
    { name: "capture", summary: "Capture a container's network traffic", configure: captureCommand },
    { name: "metrics", summary: "Print metrics in Prometheus format", configure: metricsCommand },
  ],
  "Cluster:": [
    { name: "node", summary: "Add, upgrade and manage servers", configure: nodeCommand },
    {
      name: "cluster",
      alias: "swarm",
      summary: "Create, join or leave a cluster",
      configure: clusterCommand,
    },
    { name: "context", summary: "Manage contexts for local and remote daemons", configure: contextCommand },
  ],
  "Images and volumes:": [
    { name: "volume", summary: "Manage volumes", configure: volumeCommand },
    { name: "image", summary: "Manage images", configure: imageCommand },
    { name: "login", summary: "Log in to a registry", configure: loginCommand },
    { name: "logout", summary: "Log out of a registry", configure: logoutCommand },
    { name: "system", summary: "Show and free disk space on all nodes", configure: systemCommand },
  ],
  "Networks:": [
    { name: "network", summary: "Manage networks", configure: networkCommand },
    { name: "policy", summary: "Manage network policies", configure: policyCommand },
    { name: "engine", summary: "Manage Docker and Podman integration", configure: engineCommand },
    { name: "graph", summary: "Export the network map for Graphviz or Mermaid", configure: graphCommand },
  ],
  "Containers:": [
    { name: "run", summary: "Create and run a new container", configure: runCommand },
    { name: "create", summary: "Create a container without starting it", configure: createCommand },
    { name: "exec", summary: "Run a command in an existing container", configure: execCommand },
    { name: "ps", summary: "List containers", configure: psCommand },
    { name: "logs", summary: "Show container logs", configure: logsCommand },
    { name: "port", summary: "List a container's published ports", configure: portCommand },
    { name: "top", summary: "List the processes running in a container", configure: topCommand },
    {
      name: "inspect",
      summary: "Print details of any object as JSON",
      configure: inspectCommand,
    },
    { name: "attach", summary: "Attach this terminal to a running container", configure: attachCommand },
    { name: "start", summary: "Start stopped containers", configure: startCommand },
    { name: "stop", summary: "Stop containers", configure: stopCommand },
    { name: "restart", summary: "Restart containers", configure: restartCommand },
    { name: "kill", summary: "Send a signal to containers", configure: killCommand },
    {
      name: "wait",
      summary: "Wait for containers to stop and print their exit codes",
      configure: waitCommand,
    },
    { name: "rm", summary: "Remove containers", configure: rmCommand },
    { name: "container", summary: "Manage containers", configure: containerCommand },
    { name: "sandbox", summary: "Manage bare network namespaces", configure: sandboxCommand },
  ],
  "Daemon:": [
    { name: "up", summary: "Start the daemon in the background", configure: upCommand },
    { name: "down", summary: "Stop the daemon", configure: downCommand },
    { name: "daemon", summary: "Run the daemon in the foreground", configure: daemonCommand },
    { name: "store", summary: "Back up, restore and check the store", configure: storeCommand },
    { name: "info", summary: "Print information about the daemon", configure: infoCommand },
    {
      name: "plan",
      summary: "Preview the kernel changes a command would make",
      configure: (command, context) => planCommand(command, context, perform),
    },
    {
      name: "drift",
      summary: "Detect and repair drift in kernel network state",
      configure: driftCommand,
    },
  ],
  [otherHeading]: [
    { name: "lab", summary: "Try weft on simulated hosts on this machine", configure: labCommand },
    { name: "version", summary: "Print the client and daemon versions", configure: versionCommand },
    { name: "completion", summary: "Print a shell completion script", configure: completionCommand },
  ],
};

/** Maps top-level commands to their names under `weft container`, such as `ps` to `ls`. */
const containerSubcommands: ReadonlyMap<string, readonly string[]> = new Map([
  ["ps", ["ls", "ps", "list"]],
  ["rm", ["rm", "remove"]],
  ..."run create exec logs port top attach start stop restart kill wait stats"
    .split(" ")
    .map((name): [string, string[]] => [name, [name]]),
]);

function containerCommand(command: WeftCommand, context: CliContext): void {
  for (const entry of Object.values(commands).flat()) {
    const [name, ...aliases] = containerSubcommands.get(entry.name) ?? [];
    if (name !== undefined)
      entry.configure(command.command(name).aliases(aliases).description(entry.summary), context);
  }
  containerInspectCommand(command.command("inspect").description("Print container details as JSON"), context);
}

/** Internal commands used by weft itself and its completion scripts. */
const hiddenCommands: Readonly<Record<string, CommandEntry["configure"]>> = {
  __complete: (command, context) => completeCommand(command, context, weftProgram),
  __connect: (command, { environment }) =>
    command
      .argument("[socket]")
      .action((socket = socketPath(defaultDirs.run)) =>
        serveConnections(socket, environment.stdin, environment.stdout),
      ),
  __purge: purgeCommand,
  __shutdown: shutdownCommand,
};

/** Runs a command line, prints any error, and returns the exit code. */
export async function runCli(
  args: readonly string[],
  environment: CliEnvironment = processEnvironment,
): Promise<number> {
  const context = new CliContext(environment);
  using cleanup = new DisposableStack();
  cleanup.defer(() => context.daemon.close());
  try {
    await perform(args, context);
    return 0;
  } catch (error) {
    if (!(error instanceof Error) || error.message !== "") await context.printError(error);
    if (error instanceof ExitError) return error.status;
    // As in Docker, `run` and `exec` fail with 125 to 127, leaving other exit codes to the container's
    // process.
    const [name = "", subcommand = ""] = skipGlobalOptions(expandAliases(args));
    if (["run", "exec"].includes(["container", "lab", "service"].includes(name) ? subcommand : name))
      return startFailureCode(error);
    return error instanceof UsageError ? 2 : 1;
  }
}

/** Parses and runs a command line, calling `check` before the action. Propagates errors. */
async function perform(
  args: readonly string[],
  context: CliContext,
  check: (command: Command) => void = () => {},
): Promise<void> {
  const argv = expandAliases(args);
  const [name] = skipGlobalOptions(argv);
  const program = weftProgram(context, name === "help" ? undefined : name, argv[0] === name)
    .hook("preAction", (_program, command) => {
      check(command);
      context.daemon.mayFailOver = isClusterWide(command, argv);
    })
    .hook("postAction", async (_program, command) => {
      if (changesManagers(command)) await context.daemon.refresh();
    });
  addOneNodeNote(program, context);
  try {
    await program.parseAsync([...argv], { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander also throws after printing the help or version.
    const hasPrinted = ["commander.help", "commander.helpDisplayed", "commander.version"].includes(
      error.code,
    );
    if (!hasPrinted) throw new UsageError(error.message.replace(/^error: /, ""));
  }
}

/** Builds the root command. If `only` is given, other subcommands are left unconfigured for speed. */
export function weftProgram(context: CliContext, only?: string, omitOthers = false): Command {
  const print = (text: string) => {
    context.environment.stdout.write(text);
  };
  const program = new WeftCommand("weft")
    .description("Deploy Compose stacks and connect containers across Linux servers")
    .usage("[options] COMMAND [ARG…]")
    .option(
      "-H, --host <socket>",
      "Daemon address: unix://PATH or ssh://[USER@]HOST[:PORT] (default: $WEFT_HOST)",
    )
    .addOption(
      new Option(
        "-c, --context <context>",
        "Context to use (default: $WEFT_CONTEXT or the current context)",
      ).conflicts("host"),
    )
    .version(`weft version ${weftVersion}`, "-v, --version", "Print the version")
    .helpOption("-h, --help", "Show help")
    .commandsGroup(otherHeading)
    .helpCommand("help [COMMAND]", "Show help for a command")
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({ writeOut: print, writeErr: print })
    .configureHelp({ showGlobalOptions: false, minWidthToWrap: 30 })
    .on("option:host", (host: string) => {
      context.daemon.host = host;
    })
    .on("option:context", (name: string) => {
      context.daemon.context = name;
    })
    .addHelpText("after", topExamples);
  const isWanted = ({ name, alias }: CommandEntry) => only === undefined || only === name || only === alias;
  // The other commands are only needed for help output and "did you mean" suggestions.
  const isKnown = only !== undefined && Object.values(commands).flat().some(isWanted);
  for (const [heading, entries] of Object.entries(commands))
    for (const entry of isKnown && omitOthers ? entries.filter(isWanted) : entries) {
      const { name, alias, summary, configure } = entry;
      const command = program.command(name).description(summary).helpGroup(heading);
      if (alias !== undefined) command.alias(alias);
      if (isWanted(entry)) configure(command, context);
    }
  for (const [name, configure] of Object.entries(hiddenCommands))
    configure(program.command(name, { hidden: true }), context);
  // Set last, so that subcommands don't inherit it. Only `weft --help` lists commands without their
  // arguments.
  return program.configureHelp({ showGlobalOptions: false, subcommandTerm: (command) => command.name() });
}

const topExamples = `
Examples:
  weft node add root@a.example.org --init   set up the first server over SSH
  weft node add root@b.example.org          add another server
  weft stack deploy shop                    deploy ./compose.yaml as shop
  weft stack ps shop                        see what runs where
  weft stack logs shop                      read the logs from all servers
  weft status                               check for problems
  weft stack deploy shop                    update it after a change
  weft stack rollback shop                  undo that update

Run \`weft COMMAND --help\` for more information on a command.`;

/** Docker's top-level shortcuts for `image` subcommands. */
const imageShortcuts: ReadonlyMap<string, string> = new Map([
  ["images", "ls"],
  ["rmi", "rm"],
  ...["pull", "import", "load", "tag"].map((name) => [name, name] as const),
]);

/** Expands Docker-style aliases, such as `system info` to `info` and `images` to `image ls`. */
function expandAliases(argv: readonly string[]): readonly string[] {
  const commandArgs = skipGlobalOptions(argv);
  const [first = "", second = "", ...rest] = commandArgs;
  const imageSubcommand = imageShortcuts.get(first);
  if (imageSubcommand !== undefined)
    return [...argv.slice(0, -commandArgs.length), "image", imageSubcommand, ...commandArgs.slice(1)];
  if (first !== "system" || !["info", "events"].includes(second)) return argv;
  return [...argv.slice(0, -commandArgs.length), second, ...rest];
}

/** Returns `argv` without the leading global options. */
function skipGlobalOptions(argv: readonly string[]): readonly string[] {
  for (let at = 0; at < argv.length; at++) {
    const arg = argv[at] ?? "";
    if (["-H", "--host", "-c", "--context"].includes(arg)) at++;
    else if (!arg.startsWith("-")) return argv.slice(at);
  }
  return [];
}
