// The first word of `weft run` and `weft service create` is an image, unless --rootfs says that it is a program. weft never guesses.

import { delimiter, resolve } from "node:path";
import type { Command } from "commander";
import { messageOf } from "../../core/index.ts";
import type { CliEnvironment } from "../context.ts";
import { shellWord } from "../options/shell-words.ts";
import { commandPath } from "../weft-command.ts";

/** Splits the words after the options into an image and its command. */
export function imageAndCommand(words: readonly string[], rootfs: string | undefined) {
  const [Image, ...Args] = words;
  return rootfs === undefined && Image !== undefined ? { Image, Args } : { Args: [...words] };
}

/** Returns the path of the host's program that a word names. Undefined if there is none, or if the daemon's host is another one. */
export async function hostProgram(
  word: string,
  { env, cwd, isRemote }: CliEnvironment,
): Promise<string | undefined> {
  if (isRemote) return undefined;
  const { findExecutable } = await import("../../runtime/index.ts"); // other commands start sooner without it
  return word.includes("/")
    ? findExecutable(resolve(cwd(), word), ["/"])
    : findExecutable(word, (env.PATH ?? "").split(delimiter));
}

/** Returns a message about an image. If its name is a program of the host, the message shows the user's line with `--rootfs /`. */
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
