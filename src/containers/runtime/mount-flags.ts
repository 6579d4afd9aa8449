import { readFileSync } from "node:fs";
import { listMounts, sys } from "../../linux/kernel/index.ts";

const restrictions: readonly string[] = ["ro", "nosuid", "nodev", "noexec"];

/**
 * Returns the restrictive flags of the host mount that contains `path`. In a user namespace, Linux rejects a
 * bind mount that drops any of them (mount_namespaces(7)), and runc before 1.2 does not preserve them. Throws
 * KernelError.
 */
export function lockedMountFlags(path: string): readonly string[] {
  using file = sys.own(sys.open(path, sys.O_PATH));
  const id = /^mnt_id:\s*(\d+)$/m.exec(readFileSync(`/proc/self/fdinfo/${file.fd}`, "utf8"))?.[1];
  const options = listMounts().find((mount) => mount.id === id)?.options ?? [];
  return options.filter((option) => restrictions.includes(option));
}
