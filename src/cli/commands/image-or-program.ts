// The first argument of `weft run` and `weft service create` is always an image, or an executable if --rootfs
// is set.

import { delimiter, resolve } from "node:path";
import type { Command } from "commander";
import { messageOf } from "../../core/index.ts";
import type { CliEnvironment } from "../context.ts";
import { shellWord } from "../options/shell-words.ts";
import { commandPath } from "../weft-command.ts";

/** Splits positional arguments into an image and a command. */
export function imageAndCommand(words: readonly string[], rootfs: string | undefined) {
  const [Image, ...Args] = words;
  return rootfs === undefined && Image !== undefined ? { Image, Args } : { Args: [...words] };
}

/** Resolves a name to a host executable. Returns undefined if not found or if the daemon is remote. */
export async function hostProgram(
  word: string,
  { env, cwd, isRemote }: CliEnvironment,
): Promise<string | undefined> {
  if (isRemote) return undefined;
  const { findExecutable } = await import("../../runtime/index.ts"); // lazy, to keep CLI startup fast
  return word.includes("/")
    ? findExecutable(resolve(cwd(), word), ["/"])
    : findExecutable(word, (env.PATH ?? "").split(delimiter));
}

/** Formats an image error, suggesting `--rootfs /` if the image name matches a host executable. */
export async function withRootfsAdvice(
  problem: unknown,
  command: Command,
  words: readonly string[],
  environment: CliEnvironment,
): Promise<string> {
  const [name = ""] = words;
  if ((await hostProgram(name, environment)) === undefined) return messageOf(problem);
  const options = (command.parent?.args ?? []).slice(1, -words.length).filter((word) => word !== "--");
  const line = [...options, "--rootfs", "/", ...words].map(shellWord);
  return `${messageOf(problem)}; to run this host's ${name} instead: ${commandPath(command)} ${line.join(" ")}`;
}
