import { join } from "node:path";

/** The two folders of a daemon, as absolute paths. */
export interface Folders {
  /** Keeps its content after a reboot: the records, and the files and output of containers. */
  readonly root: string;
  /** Loses its content at a reboot: the socket, and the log of `weft up`. */
  readonly run: string;
}

/** The folders of a daemon for which no others are configured. */
export const defaultFolders: Folders = { root: "/var/lib/weft", run: "/run/weft" };

/** The folder of a lab for which no other is chosen. */
export const defaultLabFolder = "/var/lib/weft-lab";

/** Returns the path of the daemon's socket in its run folder. */
export function socketPath(run: string): string {
  return join(run, "weft.sock");
}

/** Returns the path of the read-only socket by which Traefik and Prometheus find services. */
export function discoverySocketPath(run: string): string {
  return join(run, "discovery/docker.sock");
}

/** Whether a path of a host is the usual one of Docker's socket. */
export function isDockerSocket(path: string): boolean {
  return /^(\/var)?\/run\/docker\.sock\/?$/.test(path);
}

/** Whether a path is that of a daemon's discovery socket. */
export function isDiscoverySocket(path: string): boolean {
  return path.endsWith(discoverySocketPath("/"));
}
