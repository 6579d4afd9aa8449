// Decides whether two containers run the same program: the same command apart from its options, whatever the image.
//
// An option is a word that starts with `-`, its value, and any numbers after that. Only a program knows which of its
// options take a value, so all are assumed to, unless a script follows. That errs toward finding a copy.

import { createHash } from "node:crypto";
import { basename } from "node:path";
import type { CommandConfig } from "../api/index.ts";
import { deepEqual } from "../core/index.ts";
import { effectiveCommand, type ImageCommand } from "./image-defaults.ts";
import { parseImageName } from "./images/index.ts";

/** Identifies what a container runs. It is a digest, because a command may contain secrets. */
export type Program = string;

type Command = Pick<CommandConfig, "Image" | "Rootfs" | "Entrypoint" | "Args">;

/** Identifies a container's program. Omit `image` if it is unknown. */
export function programOf(command: Command, image?: ImageCommand): Program {
  const { Entrypoint, Args } = effectiveCommand(command, image ?? { Entrypoint: [], Cmd: [] });
  const words = wordsOf(Entrypoint, Args);
  // The entrypoints of official images pass options on to the default command.
  if (image !== undefined && deepEqual(words, wordsOf(image.Entrypoint, [])))
    return digestOf(wordsOf(image.Entrypoint, image.Cmd));
  if (words.length > 0) return digestOf(words);
  const { Image, Rootfs } = command;
  return digestOf(["", Image ? parseImageName(Image).repository.replace(/^library\//, "") : Rootfs]);
}

/**
 * Lists the programs that make a running container a copy of `command`, starting with the command's own. A
 * container that was given only options shows just its entrypoint, and runs the image's default command.
 */
export function programsOf(command: Command, image: ImageCommand | undefined): readonly Program[] {
  const own = programOf(command, image);
  const isDefault = image !== undefined && own === digestOf(wordsOf(image.Entrypoint, image.Cmd));
  return isDefault ? [...new Set([own, digestOf(wordsOf(image.Entrypoint, []))])] : [own];
}

function digestOf(words: readonly string[]): Program {
  return createHash("sha256").update(words.join("\0")).digest("hex");
}

function wordsOf(entrypoint: readonly string[], args: readonly string[]): readonly string[] {
  const split = entrypoint.flatMap((word) => word.split(" ")).filter(Boolean); // Podman 4 reports one string
  return withoutOptions([...withBaseName(split), ...withBaseName(args)]);
}

function withBaseName([first, ...rest]: readonly string[]): readonly string[] {
  return first === undefined ? [] : [/^[^-\s]\S*$/.test(first) ? basename(first) : first, ...rest];
}

function withoutOptions(words: readonly string[]): readonly string[] {
  const kept: string[] = [];
  let skips: "nothing" | "value" | "numbers" = "nothing";
  for (const [at, word] of words.entries()) {
    const invocation = `${basename(kept.at(-1) ?? "")} ${word}`;
    if (/^(((a|ba|da|z)?sh -[a-z]*c)|python[\d.]* -m)$/.test(invocation))
      return [...kept.slice(0, -1), ...scriptWords(words.slice(at + 1).join(" "))];
    if (word.startsWith("-")) skips = word === "--" || word.includes("=") ? "numbers" : "value";
    else if (skips === "value" && !/\.(py|[cm]?js|ts|rb|php|jar)$/.test(word)) skips = "numbers";
    else if (skips === "nothing" || !/^[\d.]+$/.test(word)) {
      kept.push(word);
      skips = "nothing";
    }
  }
  return kept;
}

/** A script that is more than one plain command counts as a whole. */
function scriptWords(script: string): readonly string[] {
  const text = script.trim().replace(/^exec /, "");
  if (/[;&|<>(`\n]/.test(text)) return [text.replace(/ +/g, " ")];
  return withoutOptions(withBaseName(text.match(/("[^"]*"|'[^']*'|\S)+/g) ?? []));
}
