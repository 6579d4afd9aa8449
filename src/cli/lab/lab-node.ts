import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Launcher, ProcessIdentity } from "../../containers/runtime/index.ts";
import { type Id, newId, systemRandom } from "../../core/index.ts";
import { addressesOf, type LabAddresses, netnsOf } from "./switch.ts";

/** A lab node: a container that simulates a host. */
export interface LabNode extends LabAddresses {
  /** Also used as the node's hostname. */
  readonly name: string;
  readonly id: Id;
  /** The container's init process. Unset if the container was never started. */
  readonly process?: ProcessIdentity;
}

/** Builds the record for a new node. Numbering starts at 1. */
export function newNode(number: number): LabNode {
  return { name: `node${number}`, id: newId(systemRandom), ...addressesOf(number) };
}

/** Returns the directory mounted at /var/lib in the node. */
export function diskOf(dir: string, name: string): string {
  return join(dir, "nodes", name);
}

/** Returns the path of the file mounted at /etc/hosts in the node. */
export function hostsFileOf(dir: string, name: string): string {
  return join(dir, `${name}-hosts`);
}

/**
 * Starts a node's container in its network namespace, but not its daemon. The node gets a private copy of the
 * host file system and its own /run and /var/lib. Throws the same errors as `Launcher.create`.
 */
export async function startNode(launcher: Launcher, dir: string, node: LabNode): Promise<LabNode> {
  const { name, id } = node;
  const program = fileURLToPath(new URL("./node-program.ts", import.meta.url));
  const container = await launcher.create({
    id,
    sandbox: {
      key: netnsOf(join(dir, "run"), name),
      files: [{ source: hostsFileOf(dir, name), target: "/etc/hosts" }],
      info: () => ({ containerId: id, hostname: name, domainName: "" }),
    },
    command: [process.execPath, program],
    cwd: dirname(program), // exposes weft's files to the node, even if they are under /tmp
    // The node inherits root's CLI contexts but must talk to its own daemon.
    environment: { PATH: `/run/weft-lab:${process.env.PATH ?? ""}`, WEFT_CONTEXT: "default" },
    privileged: true,
    mounts: [
      // Nested containers need a real file system: their writable layers cannot live on the node's overlayfs
      // root.
      { type: "bind", source: diskOf(dir, name), target: "/var/lib", createSource: true },
      { type: "bind", source: join(dir, "weft"), target: "/run/weft-lab/weft" },
    ],
  });
  delegateCgroup(container.process.pid);
  await container.start();
  return { ...node, process: container.process };
}

/**
 * Lets a node set resource limits on its containers. In cgroup v2, only a cgroup with no processes can enable
 * controllers for its children, so this moves the node's init process into a child cgroup. The runtime then
 * starts exec processes there too.
 */
function delegateCgroup(pid: number): void {
  const [, path = ""] = /^0::(.*)$/m.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8")) ?? [];
  const cgroup = join("/sys/fs/cgroup", path);
  const controllers = join(cgroup, "cgroup.controllers");
  if (!existsSync(controllers)) return; // cgroup v1
  mkdirSync(join(cgroup, "init"));
  writeFileSync(join(cgroup, "init/cgroup.procs"), String(pid));
  const enabled = readFileSync(controllers, "utf8").trim().replaceAll(/\S+/g, "+$&"); // may be empty
  writeFileSync(join(cgroup, "cgroup.subtree_control"), enabled);
}
