import { readFileSync } from "node:fs";
import { sys } from "../../linux/kernel/index.ts";

const restrictions: readonly string[] = ["ro", "nosuid", "nodev", "noexec"];

/**
 * Returns the restrictive flags of the host mount that contains `path`. In a user namespace, Linux rejects a
 * bind mount that drops any of them (mount_namespaces(7)), and runc before 1.2 does not preserve them. Throws
 * KernelError.
 */
export function lockedMountFlags(path: string): readonly string[] {
  const fd = sys.open(path, sys.O_PATH);
  try {
    const id = /^mnt_id:\s*(\d+)$/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "utf8"))?.[1];
    const mounts = readFileSync("/proc/self/mountinfo", "utf8").split("\n");
    const options = mounts.find((line) => line.startsWith(`${id} `))?.split(" ")[5] ?? "";
    return options.split(",").filter((option) => restrictions.includes(option));
  } finally {
    sys.close(fd);
  }
}
