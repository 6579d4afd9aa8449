import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import type { Sandbox } from "../../src/index.ts";
import { inNetnsAt } from "../../src/linux/kernel/index.ts";

/** Bind-mounts the sandbox's files over the host's, then execs the command. */
const script = `
  hostname "$1"; shift
  mount -t sysfs sysfs /sys
  while [ "$1" != -- ]; do mount --bind "$1" "$2"; shift 2; done
  shift; exec "$@"`;

/**
 * Starts a process with full root privileges in a sandbox, for tests that modify links or run attacks. This
 * is faster than starting a container. Killing the process also kills its descendants.
 */
export function startInSandbox(
  sandbox: Pick<Sandbox, "key" | "files" | "info">,
  command: readonly string[],
  options: SpawnOptions,
): ChildProcess {
  const { hostname } = sandbox.info();
  const unshare = [
    "--mount",
    "--uts",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    "sh",
    "-c",
    script,
    "sh",
  ];
  const mounts = sandbox.files.flatMap(({ source, target }) => [source, target]);
  return inNetnsAt(sandbox.key, () =>
    spawn("unshare", [...unshare, hostname === "" ? "box" : hostname, ...mounts, "--", ...command], options),
  );
}
