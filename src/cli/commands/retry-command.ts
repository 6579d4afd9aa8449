import type { Command } from "commander";
import { isWeftError, shellQuote, WeftError } from "../../core/index.ts";

/** If the daemon suggested options for free ports, adds the user's command with those options to the error. */
export function withRetryCommand(error: unknown, command: Command): unknown {
  if (!isWeftError(error, "PORT_IN_USE") || !Array.isArray(error.details.flags)) return error;
  const flags = error.details.flags.map(String);
  const nameOf = (word: string) => word.split("=")[0];
  const replaced = flags.map(nameOf);
  const kept = wordsOf(command).filter(
    (word, at, words) => !replaced.includes(nameOf(word)) && !replaced.includes(words[at - 1]),
  );
  const retry = [...kept, ...flags].map(shellQuote).join(" ");
  return new WeftError(error.code, `${error.message}. To use free ports, run: ${retry}`, { cause: error });
}

/** Returns the command line, including global options such as --host. */
function wordsOf(command: Command): readonly string[] {
  if (command.parent !== null) return wordsOf(command.parent);
  const globals = command.options
    .filter((option) => option.required && command.getOptionValueSource(option.attributeName()) === "cli")
    .map((option) => `${option.long}=${command.getOptionValue(option.attributeName())}`);
  return [command.name(), ...globals, ...command.args];
}
