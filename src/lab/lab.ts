import { execFile } from "node:child_process";
import { existsSync, mkdirSync, realpathSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { WeftClient } from "../api/client/index.ts";
import { defaultFolders, socketPath, systemClock, type TerminalSize, WeftError } from "../core/index.ts";
import { lockHolder, mountPrivateFolder, requireRoot, unmountPrivateFolder } from "../kernel/index.ts";
import { type ExecCall, type ExecInit, type ExecProcess, execAttached, Launcher } from "../runtime/index.ts";
import { diskOf, hostsFileOf, type LabNode, newNode, startNode } from "./lab-node.ts";
import { nodesFileOf, readNodes, writeNodes } from "./nodes-file.ts";
import { connectNode, createSwitch, disconnectNode, heal, lose, lossesOf, netnsFolder } from "./switch.ts";

/** The input of {@link createLab}. */
export interface LabInit {
  /** The lab's own folder, which must not exist yet. It has to be on a disk, because the nodes run containers. */
  readonly folder: string;
  /** The number of nodes, at most {@link mostNodes}. */
  readonly count: number;
  /** The path of weft's program. */
  readonly program: string;
  /** How many nodes, from the first node on, are managers. With 0, the nodes form no cluster. */
  readonly managers: number;
}

/**
 * Creates a lab: containers that act as hosts, each with a weft daemon, connected by a switch. Resolves when all daemons
 * are ready. After an error, nothing is left.
 *
 * Throws LAB_EXISTS, ROOT_REQUIRED, LAUNCH when a daemon does not start, as Launcher.create does, and the daemons' errors if the
 * nodes cannot form a cluster.
 */
export async function createLab({ folder: path, count, program, managers }: LabInit): Promise<void> {
  requireRoot();
  const nodes = Array.from({ length: count }, (_, i) => newNode(i + 1));
  const folder = makeFolder(path);
  writeNodes(folder, nodes);
  const launcher = new Launcher({ root: folder });
  try {
    const run = join(folder, "run");
    mountPrivateFolder(run);
    createSwitch(run);
    for (const node of nodes) connectNode(run, node);
    for (const { name } of nodes) writeFileSync(hostsFileOf(folder, name), hostsText(nodes));
    // The nodes' command `weft`, whatever `weft` is on this machine. A link may lie in /tmp or /run, which a node does not see.
    const script = `#!${process.execPath} --\nimport(${JSON.stringify(realpathSync(program))});\n`;
    writeFileSync(join(folder, "weft"), script, { mode: 0o755 });
    writeNodes(folder, await all(nodes.map((node) => startNode(launcher, folder, node))));
    const lab = new Lab(folder);
    await all(nodes.map(({ name }) => lab.start(name)));
    if (managers > 0) await formCluster(lab.nodes, managers);
  } catch (error) {
    await new Lab(folder).remove().catch(() => {}); // the caller needs the first error
    throw error;
  } finally {
    await launcher.close();
  }
}

/** The kernel shows a node's files to others below /proc. */
function socketIn({ process }: LabNode): string {
  return join(`/proc/${process?.pid}/root`, socketPath(defaultFolders.run));
}

async function formCluster(nodes: readonly LabNode[], managers: number): Promise<void> {
  const [manager, ...others] = nodes.map((node) => new WeftClient({ socketPath: socketIn(node) }));
  if (manager === undefined) return;
  await manager.initCluster({});
  const invitation = await manager.joinToken({ role: "worker" });
  await all(others.slice(managers - 1).map((worker) => worker.joinCluster(invitation)));
  for (const node of others.slice(0, managers - 1))
    await node.joinCluster(await manager.joinToken({ role: "manager" }));
}

/** Whether a node's daemon runs. A node has ended when its container has, for example when the machine restarted. */
export type NodeState = "running" | "daemon stopped" | "ended";

/** A lab that {@link createLab} has created. */
export class Lab {
  readonly nodes: readonly LabNode[];
  readonly #folder: string;
  readonly #run: string;
  readonly #launcher: Launcher;

  /** Opens the lab in `folder`. Throws LAB_NOT_FOUND and ROOT_REQUIRED. */
  constructor(folder: string) {
    requireRoot();
    if (!existsSync(nodesFileOf(folder)))
      throw new WeftError("LAB_NOT_FOUND", `there is no lab in ${folder}: create one with \`weft lab up\``);
    this.nodes = readNodes(folder);
    this.#folder = realpathSync(folder); // the OCI runtime refuses symbolic links
    this.#run = join(this.#folder, "run");
    this.#launcher = new Launcher({ root: this.#folder });
  }

  stateOf({ name, id }: LabNode): NodeState {
    if (this.#hasEnded() || existsSync(this.#launcher.exitFile(id))) return "ended";
    return this.#daemonOf(name) === undefined ? "daemon stopped" : "running";
  }

  /** Returns the share of frames that is lost between a node and each other one, in percent. See {@link lose}. */
  lossesOf({ name }: LabNode): ReadonlyMap<string, number> {
    return this.#hasEnded() ? new Map() : lossesOf(this.#run, name);
  }

  /** Starts a process on a node. Throws LAB_NOT_FOUND, LAB_STOPPED, and as Launcher.exec does. */
  exec(name: string, init: ExecInit, size: TerminalSize): ExecProcess {
    return execAttached(this.#execCall(name, init), init.terminal ? size : undefined);
  }

  #execCall(name: string, init: ExecInit): ExecCall {
    const { id, process } = this.#node(name);
    if (process === undefined)
      throw new WeftError(
        "LAB_NOT_FOUND",
        `${name} was never started: remove the lab with \`weft lab down\``,
      );
    return this.#launcher.exec(id, process, { cwd: "/", ...init });
  }

  /** Returns the path at which this machine reaches a node's daemon now. Throws as {@link kill} does. */
  socketOf(name: string): string {
    const now = new Lab(this.#folder); // a reboot replaces the node's process
    now.#requireDaemon(name);
    return socketIn(now.#node(name));
  }

  /** Starts a node's daemon with `weft up`. Throws LAUNCH with the message of `weft up`, and as {@link exec} does. */
  async start(name: string): Promise<void> {
    const { program, args, id, process } = this.#execCall(name, { command: ["weft", "up"] });
    const file = join(this.#folder, `${name}.json`);
    writeFileSync(file, JSON.stringify(process));
    try {
      await promisify(execFile)(program, [...args, "--process", file, id]);
    } catch (error) {
      const printed = error instanceof Error && "stderr" in error ? String(error.stderr).trim() : "";
      throw new WeftError("LAUNCH", `${name}: ${printed.replace(/^weft: /, "")}`, { cause: error });
    }
  }

  /**
   * Kills a node's daemon as a crash would. The node's containers and its network go on. Throws LAB_NOT_FOUND,
   * LAB_STOPPED, and DAEMON_UNREACHABLE when no daemon runs.
   */
  async kill(name: string): Promise<void> {
    const pid = this.#requireDaemon(name);
    process.kill(pid, "SIGKILL");
    while (this.#daemonOf(name) === pid) await systemClock.sleep(10);
  }

  /**
   * Restarts a node as a power failure would. The node loses its processes, its network and /run, and keeps all other files.
   * Then starts its daemon. Throws as {@link start} does.
   */
  async reboot(name: string): Promise<void> {
    const node = this.#node(name);
    await this.#end(node);
    disconnectNode(this.#run, name);
    connectNode(this.#run, node);
    try {
      const started = await startNode(this.#launcher, this.#folder, node);
      writeNodes(
        this.#folder,
        this.nodes.map((one) => (one === node ? started : one)),
      );
    } finally {
      await this.#launcher.close(); // it follows the node
    }
    await new Lab(this.#folder).start(name);
  }

  /**
   * Drops a share of the frames between two nodes, in percent. Throws LAB_NOT_FOUND, LAB_STOPPED, and INVALID_OPTION for one
   * node twice.
   */
  lose(a: string, b: string, percent: number): void {
    lose(this.#run, this.#pair(a, b), percent);
  }

  /** Undoes {@link lose} between two nodes. Throws as {@link lose} does. */
  heal(a: string, b: string): void {
    heal(this.#run, this.#pair(a, b));
  }

  /** Undoes every {@link lose}. Throws LAB_STOPPED. */
  healAll(): void {
    this.#requireRunning();
    heal(this.#run);
  }

  /** Ends all nodes and removes everything that belongs to the lab. */
  async remove(): Promise<void> {
    await all(this.nodes.map((node) => this.#removeNode(node)));
    await this.#launcher.close();
    unmountPrivateFolder(this.#run);
    await rm(this.#folder, { recursive: true });
  }

  async #removeNode(node: LabNode): Promise<void> {
    await this.#end(node);
    await this.#launcher.remove(node.id);
  }

  /** Kills all processes of a node. */
  async #end({ id, process }: LabNode): Promise<void> {
    const found = process === undefined ? undefined : await this.#launcher.find(id, process);
    // The runtime leaves cgroups behind when it removes a container whose processes are still ending.
    if (found?.state === "running") await found.container.end({ signal: "SIGKILL", graceMs: Infinity });
  }

  #pair(a: string, b: string): readonly [string, string] {
    if (a === b) throw new WeftError("INVALID_OPTION", `${a} has no connection to itself: name two nodes`);
    return [this.#node(a).name, this.#node(b).name];
  }

  #node(name: string): LabNode {
    const node = this.nodes.find((one) => one.name === name);
    if (node === undefined) {
      const names = this.nodes.map((one) => one.name).join(", ");
      throw new WeftError("LAB_NOT_FOUND", `the lab has no node ${JSON.stringify(name)}: it has ${names}`);
    }
    this.#requireRunning();
    return node;
  }

  #requireDaemon(name: string): number {
    const pid = this.#daemonOf(this.#node(name).name);
    if (pid !== undefined) return pid;
    throw new WeftError(
      "DAEMON_UNREACHABLE",
      `no daemon runs on ${name}: start it with \`weft lab start ${name}\``,
    );
  }

  #requireRunning(): void {
    if (this.#hasEnded())
      throw new WeftError(
        "LAB_STOPPED",
        "the machine has restarted, which ended the lab: remove it with `weft lab down`, and create a new one",
      );
  }

  /** Whether the machine has restarted since the lab was created. The run folder is empty then. */
  #hasEnded(): boolean {
    return !existsSync(netnsFolder(this.#run));
  }

  /** Returns the pid of a node's daemon, which locks its own folder. */
  #daemonOf(name: string): number | undefined {
    return lockHolder(join(diskOf(this.#folder, name), "weft/lock"));
  }
}

/** Creates the lab's folder and returns its path without symbolic links. Throws LAB_EXISTS if it exists. */
function makeFolder(folder: string): string {
  mkdirSync(dirname(folder), { recursive: true });
  try {
    mkdirSync(folder, { mode: 0o700 });
    return realpathSync(folder);
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "EEXIST")) throw error;
    const advice = existsSync(nodesFileOf(folder))
      ? "there is a lab already: see `weft lab ps`, or remove it with `weft lab down`"
      : `${folder} exists and is no lab: remove it, or name another directory by WEFT_LAB`;
    throw new WeftError("LAB_EXISTS", advice);
  }
}

function hostsText(nodes: readonly LabNode[]): string {
  const lines = nodes.flatMap(({ name, ipv4, ipv6 }) => [`${ipv4} ${name}`, `${ipv6} ${name}`]);
  return ["127.0.0.1 localhost", "::1 localhost", ...lines, ""].join("\n");
}

/** Like Promise.all, but settles only when nothing is running any more. */
async function all<T>(tasks: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(tasks);
  return Promise.all(tasks);
}
