import { existsSync, mkdirSync, readFileSync, realpathSync, rmSync, statSync, writeFileSync } from "node:fs";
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
  /** The cluster that `Host` managed, as the last command saw it. */
  readonly Cluster?: KnownCluster | undefined;
}

interface KnownCluster {
  readonly Id: string;
  /** The managers' SSH addresses, by node ID. */
  readonly Managers: Readonly<Record<string, string>>;
  /** The manager that responded after others were skipped. It is tried first until `Until` (Unix ms). */
  readonly Fallback?: { readonly Host: string; readonly Until: number } | undefined;
}

/** The user's saved contexts and the name of the current one. */
export interface ContextFile {
  readonly Current: string;
  readonly Contexts: readonly NamedContext[];
}

/** The built-in context, which points at WEFT_HOST or the local daemon. */
export const defaultContext = "default";

/** An edit takes milliseconds, so a lock this old was left by a command that was killed. */
const abandonedLockMs = 5000;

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

/** Replaces the file atomically with the result of `edit`. Concurrent commands take turns. */
export function editContexts(variables: Variables, edit: (saved: ContextFile) => ContextFile): void {
  const path = fileOf(variables);
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  const file = existsSync(path) ? realpathSync(path) : path; // keeps a symlink into a dotfiles repository
  using _lock = lock(`${file}.lock`);
  const text = JSON.stringify(edit(readContexts(variables)), null, 2);
  writeFileSync(`${file}.part`, `${text}\n`, { mode: 0o600 });
  renameDurably(`${file}.part`, file);
}

/**
 * Saves what a command has learned about a context, unless the context was removed or points elsewhere by
 * now. The command doesn't depend on this, so a file that can't be written stays as it is.
 */
export function updateContext(
  variables: Variables,
  { Name, Host }: Pick<NamedContext, "Name" | "Host">,
  change: (saved: NamedContext) => NamedContext,
): void {
  if (Name === defaultContext) return;
  const edit = ({ Current, Contexts }: ContextFile) => ({
    Current,
    Contexts: Contexts.map((one) => (one.Name === Name && one.Host === Host ? change(one) : one)),
  });
  const saved = readContexts(variables);
  if (JSON.stringify(edit(saved)) === JSON.stringify(saved)) return;
  try {
    // Under `sudo -E`, replacing the file would lock its owner out.
    const { uid, mode } = statSync(fileOf(variables));
    if (uid === (process.geteuid?.() ?? uid) && mode & 0o200) editContexts(variables, edit);
  } catch (error) {
    if (systemCodeOf(error) === undefined) throw error;
  }
}

/**
 * Switches to the context for the address `Host`, and returns its name. If there is none, creates one named
 * `name`, with a numeric suffix if that name is taken.
 */
export function switchToHost(variables: Variables, Host: string, name: string): string {
  let Name = name;
  editContexts(variables, ({ Current, Contexts }) => {
    const matches = Contexts.filter((one) => one.Host === Host);
    const existing = matches.find((one) => one.Name === Current) ?? matches[0];
    const taken = new Set([defaultContext, ...Contexts.map((one) => one.Name)]);
    for (let suffix = 2; taken.has(Name); suffix++) Name = `${name}-${suffix}`;
    Name = existing?.Name ?? Name;
    return { Current: Name, Contexts: existing ? Contexts : [...Contexts, { Name, Host, Description: "" }] };
  });
  return Name;
}

/** Holds a lock by creating `path`, since Node has no portable flock(2). Blocks until it is free. */
function lock(path: string): Disposable {
  const release = () => rmSync(path, { force: true });
  for (;;) {
    try {
      writeFileSync(path, "", { flag: "wx" });
      return { [Symbol.dispose]: release };
    } catch (error) {
      if (systemCodeOf(error) !== "EEXIST") throw error;
    }
    const lockedAt = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Math.abs(Date.now() - lockedAt) > abandonedLockMs) release();
    else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10); // sleeps for 10 ms
  }
}

function fileOf({ HOME = homedir(), XDG_CONFIG_HOME }: Variables): string {
  return join(XDG_CONFIG_HOME || join(HOME, ".config"), "weft/contexts.json");
}

/** Validates by hand, because loading zod would slow down CLI startup. */
function validate(content: unknown): ContextFile {
  const { Current, Contexts } = Object(content);
  if (typeof Current === "string" && Array.isArray(Contexts) && Contexts.every(isContext))
    return { Current, Contexts };
  throw new Error("missing or invalid fields");
}

function isContext(context: unknown): boolean {
  const { Name, Host, Description, Addresses = {}, Cluster } = Object(context);
  const { Id = "", Managers, Fallback } = Object(Cluster);
  const addresses = [
    ...Object.values(Object(Addresses)),
    ...Object.values(Object(Managers)),
    Fallback?.Host ?? "",
  ];
  const isText = [Name, Host, Description, Id, ...addresses].every((value) => typeof value === "string");
  return isText && (Cluster === undefined || Managers instanceof Object);
}
