import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Id, newId, systemRandom } from "../core/index.ts";
import type { Launcher, ProcessIdentity } from "../runtime/index.ts";
import { type Addresses, addressesOf, netnsOf } from "./switch.ts";

/** A node of a lab: a container that acts as a host. */
export interface LabNode extends Addresses {
  /** Also the node's host name. */
  readonly name: string;
  /** The id of the container. */
  readonly id: Id;
  /** The container's process 1. Absent if the container was never started. */
  readonly process?: ProcessIdentity;
}

/** Describes a new node by its number, from 1 up. */
export function newNode(number: number): LabNode {
  return { name: `node${number}`, id: newId(systemRandom), ...addressesOf(number) };
}

/** Returns the folder that a node sees as /var/lib. */
export function diskOf(folder: string, name: string): string {
  return join(folder, "nodes", name);
}

/** Returns the path of the file that a node sees as /etc/hosts. */
export function hostsFileOf(folder: string, name: string): string {
  return join(folder, `${name}-hosts`);
}

/**
 * Starts a node's container in its network namespace, without a weft daemon. It has a private copy of this machine's
 * files, and its own /run and /var/lib. Throws as Launcher.create does.
 */
export async function startNode(launcher: Launcher, folder: string, node: LabNode): Promise<LabNode> {
  const { name, id } = node;
  // tsc does not change the names in URLs, so this one ends in .js.
  const program = fileURLToPath(new URL("./node-program.js", import.meta.url));
  const container = await launcher.create({
    id,
    sandbox: {
      key: netnsOf(join(folder, "run"), name),
      files: [{ source: hostsFileOf(folder, name), target: "/etc/hosts" }],
      info: () => ({ containerId: id, hostname: name, domainName: "" }),
    },
    command: [process.execPath, program],
    cwd: dirname(program), // shows the node weft's own files, even if they are below /tmp
    // A node has a copy of root's contexts, but has to talk to its own daemon.
    environment: { PATH: `/run/weft-lab:${process.env.PATH ?? ""}`, WEFT_CONTEXT: "default" },
    privileged: true,
    mounts: [
      // The node's own containers need a disk: an overlay, such as the node's root, cannot hold their changes.
      { type: "bind", source: diskOf(folder, name), target: "/var/lib", createSource: true },
      { type: "bind", source: join(folder, "weft"), target: "/run/weft-lab/weft" },
    ],
  });
  allowLimits(container.process.pid);
  await container.start();
  return { ...node, process: container.process };
}

/**
 * Lets a node limit its own containers. With cgroup version 2, a cgroup can do so only if it has no processes itself.
 * Therefore the node's process 1 moves to a cgroup below, and the runtime starts further programs there too.
 */
function allowLimits(pid: number): void {
  const [, path = ""] = /^0::(.*)$/m.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8")) ?? [];
  const cgroup = join("/sys/fs/cgroup", path);
  const controllers = join(cgroup, "cgroup.controllers");
  if (!existsSync(controllers)) return; // version 1
  mkdirSync(join(cgroup, "init"));
  writeFileSync(join(cgroup, "init/cgroup.procs"), String(pid));
  const enabled = readFileSync(controllers, "utf8").trim().replaceAll(/\S+/g, "+$&"); // may be empty
  writeFileSync(join(cgroup, "cgroup.subtree_control"), enabled);
}
