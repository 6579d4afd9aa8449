import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { messageOf, renameDurably, systemCodeOf, WeftError } from "../../core/index.ts";

/** A named daemon address. */
export interface NamedContext {
  readonly Name: string;
  /** Same format as `weft --host`. */
  readonly Host: string;
  readonly Description: string;
  /** The SSH addresses at which nodes were reached, by node ID. */
  readonly Addresses?: Readonly<Record<string, string>>;
}

/** The user's saved contexts and the name of the current one. */
export interface ContextFile {
  readonly Current: string;
  readonly Contexts: readonly NamedContext[];
}

/** The built-in context, which points at WEFT_HOST or the local daemon. */
export const defaultContext = "default";

type Variables = Readonly<Record<string, string | undefined>>;

/** Reads the saved contexts. Throws INVALID_CONFIG rather than falling back to the wrong daemon. */
export function readContexts(variables: Variables): ContextFile {
  const file = fileOf(variables);
  try {
    return validate(JSON.parse(readFileSync(file, "utf8")));
  } catch (cause) {
    const code = systemCodeOf(cause);
    // After `su` or `sudo -u`, HOME may be another user's inaccessible directory, which is fine. An
    // unreadable file, such as one left by `sudo -E`, is an error.
    if (code === "ENOENT" || code === "ENOTDIR" || (code === "EACCES" && !existsSync(file)))
      return { Current: defaultContext, Contexts: [] };
    const message = `cannot read contexts from ${file} (${messageOf(cause)}). Fix or remove the file`;
    throw new WeftError("INVALID_CONFIG", message, { cause });
  }
}

/** Writes the contexts atomically, so that concurrent commands never see a partial file. */
export function writeContexts(variables: Variables, contexts: ContextFile): void {
  const file = fileOf(variables);
  const partial = `${file}.part-${process.pid}`;
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeFileSync(partial, `${JSON.stringify(contexts, null, 2)}\n`, { mode: 0o600 });
  renameDurably(partial, file);
}

/** Applies `change` to the saved copy of `context`, unless it was removed or points elsewhere by now. */
export function updateContext(
  variables: Variables,
  { Name, Host }: Pick<NamedContext, "Name" | "Host">,
  change: (saved: NamedContext) => NamedContext,
): void {
  const file = readContexts(variables);
  const Contexts = file.Contexts.map((one) => (one.Name === Name && one.Host === Host ? change(one) : one));
  if (JSON.stringify(Contexts) !== JSON.stringify(file.Contexts))
    writeContexts(variables, { ...file, Contexts });
}

/**
 * Switches to the context for the address `Host`, and returns its name. If there is none, creates one named
 * `name`, with a numeric suffix if that name is taken.
 */
export function switchToHost(variables: Variables, Host: string, name: string): string {
  const { Current, Contexts } = readContexts(variables);
  const matches = Contexts.filter((one) => one.Host === Host);
  const existing = matches.find((one) => one.Name === Current) ?? matches[0];
  if (existing !== undefined) {
    writeContexts(variables, { Current: existing.Name, Contexts });
    return existing.Name;
  }
  const taken = new Set([defaultContext, ...Contexts.map((one) => one.Name)]);
  let Name = name;
  for (let suffix = 2; taken.has(Name); suffix++) Name = `${name}-${suffix}`;
  writeContexts(variables, { Current: Name, Contexts: [...Contexts, { Name, Host, Description: "" }] });
  return Name;
}

function fileOf({ HOME = homedir(), XDG_CONFIG_HOME }: Variables): string {
  return join(XDG_CONFIG_HOME || join(HOME, ".config"), "weft/contexts.json");
}

/** Validates by hand, because loading zod would slow down CLI startup. */
function validate(content: unknown): ContextFile {
  const { Current, Contexts } = Object(content);
  const isContext = (one: unknown) =>
    ["Name", "Host", "Description"].every((key) => typeof Object(one)[key] === "string");
  if (typeof Current === "string" && Array.isArray(Contexts) && Contexts.every(isContext))
    return { Current, Contexts };
  throw new Error("missing or invalid fields");
}
