// The first argument of `weft run` and `weft service create` is always an image, or an executable if --rootfs
// is set.

import { delimiter, resolve } from "node:path";
import type { Command } from "commander";
import { findExecutable, messageOf, shellQuote } from "../../core/index.ts";
import type { CliEnvironment } from "../framework/context.ts";
import { commandPath } from "../framework/weft-command.ts";

/** Splits positional arguments into an image and a command. */
export function imageAndCommand(args: readonly string[], rootfs: string | undefined) {
  const [Image, ...Args] = args;
  return rootfs === undefined && Image !== undefined ? { Image, Args } : { Args: [...args] };
}

/** Resolves a name to a host executable. Returns undefined if not found or if the daemon is remote. */
export function hostExecutable(arg: string, { env, cwd, isRemote }: CliEnvironment): string | undefined {
  if (isRemote) return undefined;
  return arg.includes("/")
    ? findExecutable(resolve(cwd(), arg), ["/"])
    : findExecutable(arg, (env.PATH ?? "").split(delimiter));
}

/** Formats an image error, suggesting `--rootfs /` if the image name matches a host executable. */
export function withRootfsHint(
  problem: unknown,
  command: Command,
  args: readonly string[],
  environment: CliEnvironment,
): string {
  const [name = ""] = args;
  if (hostExecutable(name, environment) === undefined) return messageOf(problem);
  const options = (command.parent?.args ?? []).slice(1, -args.length).filter((arg) => arg !== "--");
  const line = [...options, "--rootfs", "/", ...args].map(shellQuote);
  return `${messageOf(problem)}. To run the host's ${name} binary instead: ${commandPath(command)} ${line.join(" ")}`;
}
