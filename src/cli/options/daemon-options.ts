import { resolve } from "node:path";
import type { Command } from "commander";
import { type Dirs, defaultDirs, socketPath } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";

export interface DirOptions {
  readonly root?: string;
  readonly run?: string;
}

export function addDirOptions(command: Command): Command {
  return command
    .option("--root <dir>", `Directory for persistent data (default: ${defaultDirs.root})`)
    .option("--run <dir>", `Directory for the socket and the log (default: ${defaultDirs.run})`);
}

/** Returns the daemon's directories as absolute paths. */
export function dirsOf(
  { root = defaultDirs.root, run = defaultDirs.run }: DirOptions,
  { environment }: CliContext,
): Dirs {
  const cwd = environment.cwd();
  return { root: resolve(cwd, root), run: resolve(cwd, run) };
}

/** Returns the socket in the `--run` directory, or the selected daemon's socket by default. */
export function socketOf({ run }: DirOptions, { environment, socketPath: selected }: CliContext): string {
  return run === undefined ? selected : socketPath(resolve(environment.cwd(), run));
}

export interface DaemonOptions extends DirOptions {
  readonly netns?: string;
  readonly config?: string;
}

/** Adds the options shared by `weft up` and `weft daemon`. */
export function addDaemonOptions(command: Command): Command {
  return addDirOptions(command)
    .option("--netns <path>", "Network namespace to manage (default: the current one)")
    .option("--config <file>", "JSON configuration file");
}

/** Returns the arguments and network namespace for spawning `weft daemon`. */
export function daemonArguments(options: DaemonOptions, context: CliContext) {
  const { root, run } = dirsOf(options, context);
  const absolute = (path: string) => resolve(context.environment.cwd(), path);
  const config = options.config === undefined ? [] : ["--config", absolute(options.config)];
  return {
    args: ["--root", root, "--run", run, ...config],
    netns: options.netns === undefined ? undefined : absolute(options.netns),
  };
}
