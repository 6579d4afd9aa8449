import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { groupBy, messageOf, readOrEmpty, renameDurably, systemCodeOf } from "../../src/core/index.ts";
import { sys } from "../../src/linux/kernel/index.ts";
import type { TestLab } from "../cli/lab/test-lab.ts";
import type { TestNode } from "../e2e/cluster/test-cluster.ts";
import { until } from "../e2e/until.ts";
import { LoopDisk } from "../support/loop-disk.ts";

const volume = "app_data";

/** The nodes' disks, and the database's volume on them. */
export class Storage {
  readonly #lab: TestLab;
  readonly #manager: TestNode;
  readonly #below: (limit: number) => number;
  readonly #disks = new Map<TestNode, LoopDisk>();
  moves = 0;

  constructor(lab: TestLab, manager: TestNode, below: (limit: number) => number) {
    this.#lab = lab;
    this.#manager = manager;
    this.#below = below;
  }

  pick(nodes: readonly TestNode[]): TestNode {
    return nodes[this.#below(nodes.length)] ?? assert.fail();
  }

  /** Moves a node's data directory to its own disk, and proves that a power cut loses unsynced files there. */
  async addDisk(node: TestNode): Promise<void> {
    await this.#kill(node);
    const disk = new LoopDisk(join(this.#lab.dir, "nodes", node.name, "weft"), 4096);
    this.#disks.set(node, disk);
    const [synced, unsynced] = [join(disk.dir, "synced"), join(disk.dir, "unsynced")];
    writeFileSync(unsynced, "data");
    renameDurably(unsynced, synced);
    writeFileSync(unsynced, "data");
    disk.cutPower();
    await this.powerOn(node);
    assert.deepEqual([readOrEmpty(synced), readOrEmpty(unsynced)], ["data", ""], "the power cut is not real");
  }

  async sync(): Promise<void> {
    for (const { dir } of this.#disks.values()) await sys.syncFileSystem(dir);
  }

  /** Freezes the processes, so that they see no I/O errors, and kills them last, because unmounting flushes. */
  async cutPower(node: TestNode): Promise<void> {
    freeze(node.pid);
    this.#diskOf(node).cutPower();
    await this.#kill(node);
  }

  async powerOn(node: TestNode): Promise<void> {
    this.#diskOf(node).powerOn();
    await this.#lab.ok("reboot", node.name);
  }

  /** Takes all of a node's free space, and any that it frees later. Returns a function that gives it back. */
  fill(node: TestNode): () => Promise<void> {
    const file = join(this.#diskOf(node).dir, "filler");
    const script = 'while :; do fallocate -l 1T "$0"; head -c 1M /dev/zero >> "$0.rest"; sleep 0.2; done';
    const filler = spawn("sh", ["-c", script, file], { stdio: "ignore", detached: true });
    return async () => {
      await until("the disk is full", () => statfsSync(dirname(file)).bavail === 0);
      process.kill(-(filler.pid ?? assert.fail()), "SIGKILL");
      await once(filler, "exit");
      for (const one of [file, `${file}.rest`]) rmSync(one, { force: true });
    };
  }

  /** Moves the database to a node, unless it is already there. */
  async move(target: TestNode): Promise<void> {
    if (await this.#makeRoom(target)) await this.#move(target);
  }

  /** Starts a move, and returns at a random point after it has stopped the database. A fault may make it fail. */
  async startMove(target: TestNode): Promise<{ readonly outcome: Promise<string> }> {
    await this.#makeRoom(target);
    const outcome = this.#move(target).then(() => "the move succeeded", messageOf);
    const hasStopped = async () =>
      (await this.#manager.client.tasks("app_db")).every(({ State }) => State !== "running");
    await until("the move stops the database", hasStopped);
    const afterMs = this.#below(3000);
    await delay(afterMs);
    return { outcome: outcome.then((text) => `cut after ${afterMs} ms: ${text}`) };
  }

  remove(): void {
    for (const disk of this.#disks.values()) disk.remove();
  }

  async #move({ name }: TestNode): Promise<void> {
    await this.#manager.ok("volume", "move", "--quiet", volume, name);
    this.moves++;
  }

  /** Removes the copy that an earlier move left on a node. Returns false if the database is on that node. */
  async #makeRoom({ name }: TestNode): Promise<boolean> {
    const nodes = await this.#manager.client.clusterVolumes();
    const copy = nodes.find(({ Node }) => Node === name)?.Items.find(({ Name }) => Name === volume);
    if (copy === undefined) return true;
    if (copy.BoundTo.length > 0) return false;
    await this.#manager.ok("volume", "rm", "--node", name, volume);
    return true;
  }

  /** Kills a node's init process, and with it all others. */
  async #kill({ name, pid }: TestNode): Promise<void> {
    process.kill(pid, "SIGKILL");
    await until(`${name} is off`, () => readOrEmpty(`/proc/${pid}/stat`) === "");
  }

  #diskOf(node: TestNode): LoopDisk {
    return this.#disks.get(node) ?? assert.fail(`${node.name} has no disk`);
  }
}

/** Suspends a process and its descendants. */
function freeze(root: number): void {
  const pids = readdirSync("/proc").map(Number).filter(Number.isInteger);
  const children = groupBy(pids, (pid) =>
    Number(/^PPid:\s*(\d+)/m.exec(readOrEmpty(`/proc/${pid}/status`))?.[1]),
  );
  const tree = [root];
  for (const pid of tree) {
    tree.push(...(children.get(pid) ?? []));
    try {
      process.kill(pid, "SIGSTOP");
    } catch (error) {
      if (systemCodeOf(error) !== "ESRCH") throw error; // it has just exited
    }
  }
}
