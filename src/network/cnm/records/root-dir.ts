import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Id, shortId, WeftError } from "../../../core/index.ts";
import {
  type CheckedStore,
  checkStore,
  DirStore,
  hasDatabase,
  LmdbStore,
  restoreStore,
  type StoreEntry,
  type StoreReader,
} from "../../../core/store/index.ts";
import {
  closeFd,
  isKernelError,
  lockFile,
  lockNetns,
  type NetnsRef,
  netnsLockHolder,
  sys,
  writeLock,
} from "../../../linux/kernel/index.ts";
import { hostSchema } from "../../../migrations/index.ts";
import { appPrefix } from "./app-records.ts";

/** The layout of a controller's root directory. */
export class RootPaths {
  readonly root: string;

  constructor(root: string) {
    this.root = root;
  }

  get store(): string {
    return join(this.root, "store");
  }

  /** The lock file that gives one controller exclusive use of the root directory. */
  get lock(): string {
    return join(this.root, "lock");
  }

  /** A private tmpfs for files that are only valid until the next boot. */
  get run(): string {
    return join(this.root, "run");
  }

  get netnsDir(): string {
    return join(this.run, "netns");
  }

  /**
   * Holds each sandbox's hosts, resolv.conf and hostname files. Kept on disk instead of in {@link run},
   * because containers can write to these files and could exhaust the host's memory.
   */
  get fileDir(): string {
    return join(this.root, "files");
  }

  /**
   * The bind mount for a sandbox's namespace, named after the first 12 characters of its ID as in Docker
   * (moby: daemon/libnetwork/osl/namespace_linux.go, GenerateKey).
   */
  netns(sandbox: Id): NetnsRef {
    return join(this.netnsDir, shortId(sandbox));
  }

  file(sandbox: Id, name: "hosts" | "resolv.conf" | "hostname"): string {
    return join(this.fileDir, shortId(sandbox), name);
  }
}

/** The locks that prevent a second controller from starting. */
export interface ControllerLock {
  close(): void;
}

/**
 * Locks the root directory and the host network namespace. Throws CONTROLLER_RUNNING, with the holder's PID,
 * if either is already locked.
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
      `root directory ${paths.root} is in use by another controller (pid ${holder})`,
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
      `another controller (pid ${holder}) is already running in the host namespace`,
      { cause: error },
    );
  }
}

/**
 * Validates all records in a root directory or backup file. Read-only, so it is safe while a controller is
 * running. An older format is migrated in memory, and `verify` can reject the result by throwing. Throws
 * SCHEMA_NEWER, SCHEMA_TOO_OLD, DISK_FULL if there is no space to migrate, or STORE with recovery advice.
 * @experimental
 */
export function checkRecords(
  where: { readonly root: string } | { readonly backup: string },
  verify?: (records: StoreReader) => void,
): Promise<CheckedStore> {
  return checkStore({
    path: "root" in where ? new RootPaths(where.root).store : where.backup,
    schema: { ...hostSchema, verify },
  });
}

/** Whether a root directory has a database, even a corrupt one. Throws if it is inaccessible. */
export function hasRecords(root: string): boolean {
  return hasDatabase(new RootPaths(root).store);
}

/**
 * Restores a root directory's records from a backup. The next controller to open it reconciles the host with
 * them. The old database is kept as `store/data.mdb.previous`. Throws CONTROLLER_RUNNING, or any error from
 * {@link checkRecords}, without changing anything.
 * @experimental
 */
export async function restoreRecords(
  backup: string,
  root: string,
  verify?: (records: StoreReader) => void,
): Promise<CheckedStore> {
  const paths = new RootPaths(root);
  using _lock = sys.own(lockRoot(paths));
  return await restoreStore(backup, { path: paths.store, schema: { ...hostSchema, verify } });
}

/** Reads an application's records without opening a controller. Throws CONTROLLER_RUNNING or STORE. */
export async function readAppRecords(
  root: string,
  name: string,
  verify?: (records: StoreReader) => void,
): Promise<readonly StoreEntry[]> {
  const paths = new RootPaths(root);
  const lock = lockRoot(paths);
  await using store = await LmdbStore.open({ path: paths.store, schema: { ...hostSchema, verify } }).finally(
    () => closeFd(lock),
  );
  return [...new DirStore(store, appPrefix(name)).range("")];
}
