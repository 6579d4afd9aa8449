import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { readOnlySocketOf } from "./dirs.ts";
import { systemCodeOf } from "./errors.ts";
import { shellQuote } from "./shell-quote.ts";

/** The group that owns the daemon's socket, if the group exists when the daemon starts. */
export const socketGroup = "weft";

/** Returns `socket`, or the read-only socket next to it if the current user may connect only to that one. */
export function permittedSocket(socket: string): string {
  const readOnly = readOnlySocketOf(socket);
  return accessError(socket) === "EACCES" && accessError(readOnly) === undefined ? readOnly : socket;
}

/** Connecting to a socket requires write permission (unix(7)). */
function accessError(socket: string): unknown {
  try {
    accessSync(socket, constants.W_OK);
    return undefined;
  } catch (error) {
    return systemCodeOf(error);
  }
}

/** Suggests how the current user can get access to `socket`, after a connection was denied. */
export function howToGetAccess(socket: string, groupFile = "/etc/group"): string {
  const owner = groupWithAccess(socket, groupFile);
  if (owner === undefined) return "Run as root";
  const user = process.env.USER ? shellQuote(process.env.USER) : '"$(id -un)"';
  const group = owner === "root" ? socketGroup : shellQuote(owner);
  const join = `sudo usermod -aG ${group} ${user}`;
  // Root's group owns the socket until someone creates weft's. chgrp avoids a restart of the daemon.
  const command =
    owner === "root"
      ? `sudo groupadd -fr ${group} && sudo chgrp ${group} ${shellQuote(socket)} && ${join}`
      : join;
  const readers = groupWithAccess(readOnlySocketOf(socket), groupFile) ?? "root";
  const readOnly =
    readers === "root" || readers === owner ? "" : `. For read-only access, join ${readers} instead`;
  return `Run as root, or join the ${group} group, which grants root access: run \`${command}\` and log in again${readOnly}`;
}

/** Returns the name of the group that may connect to `socket`, if there is one. */
function groupWithAccess(socket: string, groupFile: string): string | undefined {
  try {
    const { gid, mode } = statSync(socket);
    if ((mode & 0o020) === 0) return undefined;
    return new RegExp(`^([^:\\n]+):[^:\\n]*:${gid}:`, "m").exec(readFileSync(groupFile, "utf8"))?.[1];
  } catch {
    return undefined; // the socket's directory is closed to this user, so its group would not help
  }
}
