import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { Mount } from "../../api/index.ts";
import { type Id, isId } from "../../core/index.ts";
import { IdText, recordOf } from "../../core/store/index.ts";
import { isMountPoint, sys } from "../../linux/kernel/index.ts";

/** Describes the file through which a secret or config version is mounted into a task. */
export const SecretFile = recordOf({
  secret: IdText,
  target: z.string(),
  uid: z.number(),
  gid: z.number(),
  mode: z.number(),
});
export type SecretFile = z.infer<typeof SecretFile>;

/**
 * Stores the secret and config files for a node's tasks on a ramfs, which unlike tmpfs is never swapped to
 * disk. Each task has its own directory and receives the files as bind mounts, regardless of the executor.
 * The files survive a daemon restart but not a reboot.
 */
export class SecretFiles {
  readonly #dir: string;

  /** `root` is the controller's data directory. A purge unmounts everything under its `run` directory. */
  constructor(root: string) {
    this.#dir = join(root, "run/secrets");
  }

  /** Returns the IDs of the tasks that have secret files. */
  tasks(): readonly string[] {
    return existsSync(this.#dir) ? readdirSync(this.#dir) : [];
  }

  /** Replaces a task's files and returns their mounts. Throws KernelError or any error from `fetch`. */
  async write(
    task: Id,
    files: readonly SecretFile[],
    fetch: (secret: Id) => Promise<Uint8Array>,
  ): Promise<readonly Mount[]> {
    if (files.length === 0) return [];
    mkdirSync(this.#dir, { recursive: true });
    // Omit noexec, because a config may be a script.
    if (!isMountPoint(this.#dir))
      sys.mount("weft", this.#dir, "ramfs", sys.MS_NOSUID | sys.MS_NODEV, "mode=0700");
    this.remove(task);
    mkdirSync(join(this.#dir, task), { mode: 0o700 });
    const mounts: Mount[] = [];
    for (const { secret, target, uid, gid, mode } of files) {
      const path = join(this.#dir, task, String(mounts.length));
      writeFileSync(path, await fetch(secret));
      chownSync(path, uid, gid);
      chmodSync(path, mode);
      mounts.push(Mount.parse({ Type: "bind", Source: path, Target: target, ReadOnly: true }));
    }
    return mounts;
  }

  /** Removes a task's files, if any. `task` is untrusted, since anyone can set a container's task label. */
  remove(task: string): void {
    if (isId(task)) rmSync(join(this.#dir, task), { recursive: true, force: true });
  }
}
