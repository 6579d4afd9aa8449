import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { Mount } from "../api/index.ts";
import { type Id, isId } from "../core/index.ts";
import { isMountPoint, sys } from "../kernel/index.ts";
import { IdText, recordOf } from "../store/index.ts";

/** A file in which a task finds a version of a secret or a config. */
export const SecretFile = recordOf({
  secret: IdText,
  target: z.string(),
  uid: z.number(),
  gid: z.number(),
  mode: z.number(),
});
export type SecretFile = z.infer<typeof SecretFile>;

/**
 * The secrets and configs of a node's tasks. They are on a ramfs, because a tmpfs could be swapped to a disk. Each task has a folder, and
 * gets its files as bind mounts, whichever executor runs it. So the files also outlive the daemon, but not the host.
 */
export class SecretFiles {
  readonly #folder: string;

  /** `root` is the controller's root folder. A purge unmounts everything below its folder `run`. */
  constructor(root: string) {
    this.#folder = join(root, "run/secrets");
  }

  /** Returns the ids of the tasks that have files. */
  tasks(): readonly string[] {
    return existsSync(this.#folder) ? readdirSync(this.#folder) : [];
  }

  /** Writes a task's files anew, and returns their mounts. Throws the errors of `fetch`, and KernelError. */
  async write(
    task: Id,
    files: readonly SecretFile[],
    fetch: (secret: Id) => Promise<Uint8Array>,
  ): Promise<readonly Mount[]> {
    if (files.length === 0) return [];
    mkdirSync(this.#folder, { recursive: true });
    // Without noexec, because a config may be a script.
    if (!isMountPoint(this.#folder))
      sys.mount("weft", this.#folder, "ramfs", sys.MS_NOSUID | sys.MS_NODEV, "mode=0700");
    this.remove(task);
    mkdirSync(join(this.#folder, task), { mode: 0o700 });
    const mounts: Mount[] = [];
    for (const { secret, target, uid, gid, mode } of files) {
      const path = join(this.#folder, task, String(mounts.length));
      writeFileSync(path, await fetch(secret));
      chownSync(path, uid, gid);
      chmodSync(path, mode);
      mounts.push(Mount.parse({ Type: "bind", Source: path, Target: target, ReadOnly: true }));
    }
    return mounts;
  }

  /** Removes a task's files, if it has any. `task` may be any text, because anybody can give a container the label of a task. */
  remove(task: string): void {
    if (isId(task)) rmSync(join(this.#folder, task), { recursive: true, force: true });
  }
}
