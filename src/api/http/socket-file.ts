import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  readFileSync,
  renameSync,
  rmSync,
  type Stats,
} from "node:fs";
import net from "node:net";
import path from "node:path";
import { WeftError } from "../../core/index.ts";

/** sun_path is 108 bytes, including the trailing NUL (unix(7)). */
const maxPathBytes = 107;
/** Temporary file name suffix, used until the socket's owner and mode are set. */
const suffix = ".new";

export interface SocketAccess {
  readonly mode: number;
  /** Name of the owning group. Falls back to root if the group doesn't exist. */
  readonly group: string;
  /** Group database, usually /etc/group. */
  readonly groupFile: string;
}

/**
 * Checks that `socketPath` is free or holds a stale socket. Throws SOCKET_IN_USE if a daemon is listening on
 * it, or INVALID_SOCKET_PATH if a socket can't be created there.
 */
export async function claimSocketPath(socketPath: string): Promise<void> {
  const max = maxPathBytes - suffix.length;
  if (Buffer.byteLength(socketPath) > max)
    throw invalid(`socket path ${socketPath} is too long: the limit is ${max} bytes`);
  const dir = path.dirname(socketPath);
  if (statOf(dir) === undefined)
    // Checked explicitly because libuv would report ENOENT as a misleading EACCES.
    throw invalid(`cannot create the socket ${socketPath}: the directory ${dir} does not exist`);
  const found = statOf(socketPath);
  if (found === undefined) return;
  if (!found.isSocket())
    throw invalid(`${socketPath} exists and is not a socket. Remove it, or choose another path`);
  if (await isSocketAlive(socketPath))
    throw new WeftError("SOCKET_IN_USE", `another daemon is already listening on ${socketPath}`);
}

/**
 * Listens on `socketPath`, atomically replacing any existing socket once the owner and mode are set. Returns
 * a cleanup function that removes the socket unless it has been replaced since.
 */
export async function listenOnPath(
  server: net.Server,
  socketPath: string,
  access: SocketAccess,
  backlog: number,
): Promise<() => void> {
  const temporaryPath = socketPath + suffix;
  rmSync(temporaryPath, { force: true });
  const umask = process.umask(0o177); // no other user can connect before group and mode are set
  try {
    server.listen({ path: temporaryPath, backlog }); // creates the file synchronously
  } finally {
    process.umask(umask);
  }
  await once(server, "listening");
  try {
    if (process.geteuid?.() === 0) chownSync(temporaryPath, 0, groupId(access)); // only root can give a file away
    chmodSync(temporaryPath, access.mode);
    renameSync(temporaryPath, socketPath);
  } catch (error) {
    server.close(); // also removes the file
    throw error;
  }
  const created = statOf(socketPath);
  return () => {
    const current = statOf(socketPath);
    if (current !== undefined && current.ino === created?.ino && current.dev === created.dev)
      rmSync(socketPath, { force: true });
  };
}

/** Whether a daemon is listening on the socket. A full backlog counts as alive. */
export function isSocketAlive(socketPath: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect(socketPath);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", (error: NodeJS.ErrnoException) =>
      resolve(error.code !== "ECONNREFUSED" && error.code !== "ENOENT"),
    );
  });
}

/** Looks up the GID in a group(5) file (`name:password:gid:members`). Returns 0 if not found. */
function groupId({ group, groupFile }: SocketAccess): number {
  if (!existsSync(groupFile)) return 0;
  for (const line of readFileSync(groupFile, "utf8").split("\n")) {
    const [name, , id] = line.split(":");
    if (name === group && id !== undefined && /^\d+$/.test(id)) return Number(id);
  }
  return 0;
}

function invalid(message: string): WeftError {
  return new WeftError("INVALID_SOCKET_PATH", message);
}

function statOf(file: string): Stats | undefined {
  return lstatSync(file, { throwIfNoEntry: false });
}
