import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Id, shortId, WeftError } from "../../core/index.ts";
import {
  closeFd,
  isKernelError,
  lockFile,
  lockNetns,
  type NetnsRef,
  netnsLockHolder,
  writeLock,
} from "../../kernel/index.ts";
import { type CheckedStore, checkStore, hasDatabase, restoreStore } from "../../store/index.ts";
import { schema } from "./schema.ts";

/** The paths of a controller's files, below its root folder. */
export class RootPaths {
  readonly root: string;

  constructor(root: string) {
    this.root = root;
  }

  /** The folder of the store. */
  get store(): string {
    return join(this.root, "store");
  }

  /** The lock file of the controller that uses the root folder. */
  get lock(): string {
    return join(this.root, "lock");
  }

  /** A private tmpfs for files that are only valid until the next boot. */
  get run(): string {
    return join(this.root, "run");
  }

  get netnsFolder(): string {
    return join(this.run, "netns");
  }

  /**
   * The folder of the sandboxes' hosts, resolv.conf and hostname files. It is on disk and not in {@link run}, because
   * sandboxes can write to these files and could fill the host's memory.
   */
  get fileFolder(): string {
    return join(this.root, "files");
  }

  /**
   * The bind mount of a sandbox's namespace. Its name is the first 12 digits of the id, as in Docker (moby:
   * daemon/libnetwork/osl/namespace_linux.go, GenerateKey).
   */
  netns(sandbox: Id): NetnsRef {
    return join(this.netnsFolder, shortId(sandbox));
  }

  /** Returns the path of one of a sandbox's files. */
  file(sandbox: Id, name: "hosts" | "resolv.conf" | "hostname"): string {
    return join(this.fileFolder, shortId(sandbox), name);
  }
}

/** The locks that prevent a second controller. */
export interface ControllerLock {
  close(): void;
}

/**
 * Locks the root folder and the host's network namespace for this process. Throws CONTROLLER_RUNNING, with the other
 * process's id, if another controller has one of them.
 */
export function lockController(paths: RootPaths, netnsPath: string): ControllerLock {
  const lock = lockRoot(paths);
  try {
    const namespace = lockNamespace(netnsPath);
    return {
      close() {
        closeFd(namespace);
        closeFd(lock);
      },
    };
  } catch (error) {
    closeFd(lock);
    throw error;
  }
}

function lockRoot(paths: RootPaths): number {
  mkdirSync(paths.root, { recursive: true, mode: 0o700 });
  try {
    const fd = lockFile(paths.lock);
    writeLock(fd, process.pid);
    return fd;
  } catch (error) {
    if (!isKernelError(error, "EWOULDBLOCK", "EAGAIN")) throw error;
    const holder = readFileSync(paths.lock, "utf8").trim();
    throw new WeftError(
      "CONTROLLER_RUNNING",
      `another controller (pid ${holder}) uses the root folder ${paths.root}`,
      { cause: error },
    );
  }
}

function lockNamespace(netnsPath: string): number {
  try {
    return lockNetns(netnsPath);
  } catch (error) {
    if (!isKernelError(error, "EWOULDBLOCK", "EAGAIN")) throw error;
    const holder = netnsLockHolder(netnsPath) ?? "unknown";
    throw new WeftError(
      "CONTROLLER_RUNNING",
      `another controller (pid ${holder}) runs in the host namespace`,
      { cause: error },
    );
  }
}

/**
 * Reads and checks all records of a root folder or of a backup file, without changing them. A controller may be using
 * the folder. Throws SCHEMA_NEWER, and STORE with advice on what to do.
 */
export function checkRecords(
  where: { readonly root: string } | { readonly backup: string },
): Promise<CheckedStore> {
  return checkStore({ path: "root" in where ? new RootPaths(where.root).store : where.backup, schema });
}

/** Whether a root folder has records, intact or damaged. Throws if the file cannot be accessed. */
export function hasRecords(root: string): boolean {
  return hasDatabase(new RootPaths(root).store);
}

/**
 * Replaces the records of a root folder by those of a backup. The next controller that opens the folder makes the host
 * match them. The former records are kept as `store/data.mdb.former`. Throws CONTROLLER_RUNNING if a controller uses
 * the folder, STORE, SCHEMA_NEWER or DISK_FULL; then nothing was changed.
 */
export async function restoreRecords(backup: string, root: string): Promise<CheckedStore> {
  const paths = new RootPaths(root);
  const lock = lockRoot(paths);
  try {
    return await restoreStore(backup, { path: paths.store, schema });
  } finally {
    closeFd(lock);
  }
}
