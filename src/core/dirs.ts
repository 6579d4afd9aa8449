import { posix } from "node:path";

/** A daemon's state and runtime directories, as absolute paths. */
export interface Dirs {
  /** Persistent state: the store, and container files and logs. */
  readonly root: string;
  /** Runtime files, cleared on reboot: the socket and the `weft up` log. */
  readonly run: string;
}

export const defaultDirs: Dirs = { root: "/var/lib/weft", run: "/run/weft" };

export const defaultLabDir = "/var/lib/weft-lab";

/** Returns the path of the daemon's API socket. It is a Linux path, even in a client on Windows. */
export function socketPath(run: string): string {
  return posix.join(run, "weft.sock");
}

/** Returns the path of the read-only users' socket next to `socket`. It is no longer, so it fits in sun_path too. */
export function readOnlySocketOf(socket: string): string {
  return socket.replace(/weft\.sock$/, "read.sock");
}

/** Returns the path of the read-only Docker API socket, used by Traefik and Prometheus. */
export function discoverySocketPath(run: string): string {
  return posix.join(run, "discovery/docker.sock");
}

/** Whether a host path is the standard location of the Docker socket. */
export function isDockerSocket(path: string): boolean {
  return /^(\/var)?\/run\/docker\.sock\/?$/.test(path);
}

/** Whether a path refers to weft's read-only Docker API socket. */
export function isDiscoverySocket(path: string): boolean {
  return path.endsWith(discoverySocketPath("/"));
}
