import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { messageOf, WeftError } from "../../core/index.ts";

/** A daemon's address under a name. */
export interface NamedContext {
  readonly Name: string;
  /** As for `weft --host`. */
  readonly Host: string;
  readonly Description: string;
}

/** The contexts that a user has created, and the name of the one that commands use. */
export interface ContextFile {
  readonly Current: string;
  readonly Contexts: readonly NamedContext[];
}

/** The context that always exists: the daemon that WEFT_HOST names, or this host's. */
export const defaultContext = "default";

type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the user's contexts. Throws INVALID_CONFIG, because a command must not go to another daemon than the user has chosen. */
export function readContexts(variables: Variables): ContextFile {
  const file = fileOf(variables);
  try {
    return checked(JSON.parse(readFileSync(file, "utf8")));
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : undefined;
    // After `su` or `sudo -u`, HOME may still be the folder of another user. But `sudo -E` leaves root's file in the user's own folder.
    if (code === "ENOENT" || code === "ENOTDIR" || (code === "EACCES" && !existsSync(file)))
      return { Current: defaultContext, Contexts: [] };
    const message = `cannot read the contexts in ${file} (${messageOf(cause)}): mend the file, or remove it`;
    throw new WeftError("INVALID_CONFIG", message, { cause });
  }
}

/** Replaces the user's contexts. A command that starts meanwhile reads the old or the new ones. */
export function writeContexts(variables: Variables, contexts: ContextFile): void {
  const file = fileOf(variables);
  const partial = `${file}.part-${process.pid}`;
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeFileSync(partial, `${JSON.stringify(contexts, null, 2)}\n`, { mode: 0o600 });
  renameSync(partial, file);
}

function fileOf({ HOME = homedir(), XDG_CONFIG_HOME }: Variables): string {
  return join(XDG_CONFIG_HOME || join(HOME, ".config"), "weft/contexts.json");
}

/** Checks by hand, because zod would slow the start of every command. */
function checked(content: unknown): ContextFile {
  const { Current, Contexts } = Object(content);
  const isContext = (one: unknown) =>
    ["Name", "Host", "Description"].every((key) => typeof Object(one)[key] === "string");
  if (typeof Current === "string" && Array.isArray(Contexts) && Contexts.every(isContext))
    return { Current, Contexts };
  throw new Error("it has other fields than weft writes");
}
