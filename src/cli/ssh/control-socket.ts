// Commands share one login through an OpenSSH control master (ssh_config(5)). Whoever can reach its socket is logged
// in, so the socket is in a private directory, and its name depends on everything that selects an identity.

import { lstatSync, mkdirSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { systemCodeOf } from "../../core/index.ts";
import type { SshConfig, Variables } from "./ssh-config.ts";

/**
 * Matches a directory whose name ssh won't expand, and which leaves room for the socket's name and ssh's
 * 17-character temporary suffix in the 104 bytes that macOS allows (unix(4)).
 */
const usableDir = /^\/[\w./+-]{1,65}$/;

/** Returns the path for a host's control socket, or undefined if weft must not share the connection. */
export function controlSocketFor(config: SshConfig, env: Variables): string | undefined {
  const uid = process.geteuid?.(); // undefined on Windows, where OpenSSH has no control masters
  if (uid === undefined || config.hostname === undefined || config.hasControlSettings) return undefined;
  const dir = [env.XDG_RUNTIME_DIR, env.TMPDIR, "/tmp"]
    .map((parent = "") => parent && join(parent, `weft-ssh-${uid}`))
    .find((path) => usableDir.test(path) && makePrivateDir(path, uid));
  if (dir === undefined) return undefined;
  // ssh's own %C covers only the user, host and port, so a restricted key could use an administrator's login.
  const identity = [config.text, env.SSH_AUTH_SOCK, config.keyFiles.map(versionOf)];
  const { hash } = process.getBuiltinModule("node:crypto"); // lazy, to keep local commands fast
  return join(dir, hash("sha256", JSON.stringify(identity)).slice(0, 20));
}

/** Creates `path` if necessary, and returns whether it is a directory that only `uid` can access. */
function makePrivateDir(path: string, uid: number): boolean {
  try {
    if (lstatSync(path, { throwIfNoEntry: false }) === undefined) mkdirSync(path, { mode: 0o700 });
    const found = lstatSync(path);
    return found.isDirectory() && found.uid === uid && (found.mode & 0o777) === 0o700;
  } catch (error) {
    if (systemCodeOf(error) === undefined) throw error;
    return false; // after `su`, the variables may name another user's directories
  }
}

/** Returns a value that changes when a key file is replaced, or when a relative path leads to another one. */
function versionOf(file: string): unknown {
  try {
    const { ino, ctimeMs } = statSync(file.replace(/^(~|%d)(?=\/)/, homedir));
    return [ino, ctimeMs];
  } catch (error) {
    return systemCodeOf(error); // ssh skips a key that it can't read
  }
}
