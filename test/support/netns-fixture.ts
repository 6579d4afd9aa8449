import { type ChildProcess, type SpawnOptions, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  fstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  type Stats,
  statSync,
} from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { NETLINK_ROUTE, NetlinkSocket } from "../../src/linux/kernel/netlink/socket.ts";
import {
  createNetns,
  inNetns,
  inNetnsAt,
  mountPrivateDir,
  openNetns,
  removeNetns,
  unmountPrivateDir,
} from "../../src/linux/kernel/netns.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import { needRoot } from "./need-root.ts";

/** How long to wait for sockets to close and processes to exit before reporting a leak. */
const graceMs = 1500;

/** A network namespace that is private to one test. */
export interface TestNetns {
  readonly name: string;
  /** The bind mount path, for `nsenter --net=PATH` and weft's namespace functions. */
  readonly path: string;
  /** A file descriptor for the namespace, open until the test ends. */
  readonly fd: number;
  /** Runs synchronous `work` with the current thread inside the namespace. */
  run<T>(work: () => T): T;
  /** Opens a netlink socket (default: rtnetlink) in the namespace. Closed when the test ends. */
  netlink(family?: number): NetlinkSocket;
  /** Runs a command in the namespace and returns its stdout. Throws with its stderr on failure. */
  exec(command: string, ...args: readonly string[]): string;
  /** Spawns a process in the namespace. It is killed if still running when the test ends. */
  start(command: string, args: readonly string[], options?: SpawnOptions): ChildProcess;
}

/** A tuple of `N` namespaces, so that `([host, peer]) =>` needs no undefined checks. */
type NetnsTuple<N extends number, Found extends readonly TestNetns[] = []> = Found["length"] extends N
  ? Found
  : NetnsTuple<N, readonly [...Found, TestNetns]>;

/**
 * Creates network namespaces, runs `work`, and removes them even if it throws. Fails if `work` leaks a
 * process, socket, namespace fd, mount or file. Takes a count or a list of names:
 *
 *     await withNetns(2, async ([host, sandbox]) => host.exec("ip", "link"));
 *     await withNetns(["host", "sandbox"], async ({ host, sandbox }) => host.exec("ip", "link"));
 */
export async function withNetns<const N extends 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8, T>(
  count: N,
  work: (namespaces: NetnsTuple<N>) => T | Promise<T>,
): Promise<T>;
export async function withNetns<const Names extends readonly string[], T>(
  names: Names,
  work: (namespaces: Readonly<Record<Names[number], TestNetns>>) => T | Promise<T>,
): Promise<T>;
export async function withNetns<T>(
  wanted: number | readonly string[],
  // The overloads above give the real parameter type: a tuple for a count, or a record for names.
  work: (namespaces: never) => T | Promise<T>,
): Promise<T> {
  const names = typeof wanted === "number" ? Array.from({ length: wanted }, (_, i) => `ns${i}`) : wanted;
  const group = new NetnsGroup(names);
  const list = group.members;
  const given = typeof wanted === "number" ? list : Object.fromEntries(list.map((one) => [one.name, one]));
  let result: T;
  try {
    result = await work(given as never); // see the overloads
  } catch (error) {
    await group.end().catch(() => {}); // don't mask the original error
    throw error;
  }
  await group.end();
  return result;
}

let started = 0;
const active = new Set<NetnsGroup>();
/** The file descriptors that were open before the running tests began, used to detect leaks. */
let fdsBefore: ReadonlyMap<string, string> = new Map();

/** Owns one test's network namespaces and the processes and sockets created in them. */
class NetnsGroup {
  readonly members: readonly TestNetns[];
  readonly #dir: string;
  readonly #children = new Set<ChildProcess>();
  readonly #sockets: NetlinkSocket[] = [];
  #removed = false;

  constructor(names: readonly string[]) {
    if (started === 0) {
      needRoot();
      removeLeftovers();
      inNetnsAt("/proc/thread-self/ns/net", () => {}); // caches the home netns fd before the leak baseline
    }
    if (active.size === 0) fdsBefore = openFds();
    this.#dir = path.join(realpathSync(os.tmpdir()), `${dirPrefix}${process.pid}-${started++}`);
    mountPrivateDir(this.#dir);
    const members: TestNetns[] = [];
    this.members = members;
    active.add(this);
    try {
      for (const name of names) members.push(this.#create(name));
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  #create(name: string): TestNetns {
    const file = path.join(this.#dir, name);
    createNetns(file);
    const fd = openNetns(file);
    return {
      name,
      path: file,
      fd,
      run: (work) => inNetns(fd, work),
      netlink: (family = NETLINK_ROUTE) => {
        const socket = inNetns(fd, () => NetlinkSocket.open(family));
        this.#sockets.push(socket);
        return socket;
      },
      exec: (command, ...args) => inNetns(fd, () => execute(command, args)),
      start: (command, args, options = {}) => {
        const child = inNetns(fd, () => spawn(command, args, options));
        this.#children.add(child);
        child.once("exit", () => this.#children.delete(child));
        child.once("error", () => this.#children.delete(child));
        return child;
      },
    };
  }

  /** Tears everything down and throws if the test leaked any resources. */
  async end(): Promise<void> {
    const leaks: string[] = [];
    try {
      await Promise.all([...this.#children].map(killAndWait));
      for (const socket of this.#sockets) socket.close();
      // Keep the namespaces open during this check, or their inode numbers could be reused.
      leaks.push(...(await pollLeaks(() => processesIn(this.members))));
    } finally {
      this.remove();
    }
    if (existsSync(this.#dir)) leaks.push(`directory ${this.#dir}`);
    leaks.push(...mountsBelow(this.#dir));
    // Concurrent tests share one fd table, so only the last one to finish checks for leaked fds.
    if (active.size === 0) leaks.push(...(await pollLeaks(fdsSince)));
    if (leaks.length > 0) throw new Error(`the test leaked: ${leaks.join(", ")}`);
  }

  /** Removes the namespaces and their directory. Synchronous so that it can run on process exit. */
  remove(): void {
    if (this.#removed) return;
    this.#removed = true;
    active.delete(this);
    for (const { fd, path: file } of this.members) {
      sys.close(fd);
      removeNetns(file);
    }
    unmountPrivateDir(this.#dir);
  }
}

process.once("exit", () => {
  for (const group of [...active]) group.remove();
});

const dirPrefix = "weft-test-";

/** Removes directories left behind by test processes that were killed. */
function removeLeftovers(): void {
  const parent = realpathSync(os.tmpdir());
  for (const name of readdirSync(parent)) {
    const pid = name.startsWith(dirPrefix) ? Number.parseInt(name.slice(dirPrefix.length), 10) : 0;
    if (!(pid > 0) || existsSync(`/proc/${pid}`)) continue;
    try {
      unmountPrivateDir(path.join(parent, name));
    } catch {
      // A concurrent test process removed it first.
    }
  }
}

function execute(command: string, args: readonly string[]): string {
  const result = spawnSync(command, args, { encoding: "utf8" });
  if (result.error !== undefined) throw result.error;
  if (result.status === 0) return result.stdout;
  throw new Error(
    `${[command, ...args].join(" ")}: ${result.signal ?? result.status}: ${result.stderr.trim()}`,
  );
}

async function killAndWait(child: ChildProcess): Promise<void> {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, "exit");
  child.kill("SIGKILL");
  await exited;
}

/**
 * Polls `find` until it returns nothing or the grace period expires, and returns the last result. Only time
 * spent sleeping counts toward the grace period. A single check can block for longer than that period while
 * the kernel grows the fd table, and close callbacks cannot run in the meantime.
 */
async function pollLeaks(find: () => string[]): Promise<string[]> {
  const pauseMs = 5;
  for (let pausedMs = 0; ; pausedMs += pauseMs) {
    const found = find();
    if (found.length === 0 || pausedMs >= graceMs) return found;
    await delay(pauseMs);
  }
}

function processesIn(namespaces: readonly TestNetns[]): string[] {
  const identities = new Map(namespaces.map((one) => [`net:[${fstatSync(one.fd).ino}]`, one.name]));
  const found: string[] = [];
  for (const pid of readdirSync("/proc")) {
    if (!/^\d+$/.test(pid)) continue;
    const name = identities.get(linkTarget(`/proc/${pid}/ns/net`));
    if (name !== undefined) found.push(`process ${pid} (${commandOf(pid)}) in ${name}`);
  }
  return found;
}

function mountsBelow(dir: string): string[] {
  const lines = readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  const points = lines.map((line) => line.split(" ")[4] ?? "");
  return points.filter((point) => point === dir || point.startsWith(`${dir}/`)).map((p) => `mount ${p}`);
}

/** Lists the descriptors that a test could leak: sockets, namespaces and fixture files. */
function openFds(): Map<string, string> {
  const namespaceDevice = statSync("/proc/self/ns/net").dev;
  const fds = new Map<string, string>();
  for (const fd of readdirSync("/proc/self/fd")) {
    const file = fileOf(Number(fd));
    const target = linkTarget(`/proc/self/fd/${fd}`);
    // Match by device, because a namespace fd's link target becomes "/" once its bind mount is gone.
    if (file?.dev === namespaceDevice) fds.set(fd, `namespace ${file.ino}`);
    else if (target.startsWith("socket:") || target.includes(dirPrefix)) fds.set(fd, target);
  }
  return fds;
}

function fdsSince(): string[] {
  return [...openFds()]
    .filter(([fd, target]) => fdsBefore.get(fd) !== target)
    .map(([fd, target]) => `fd ${fd} (${target})`);
}

function fileOf(fd: number): Stats | undefined {
  try {
    return fstatSync(fd);
  } catch {
    return undefined; // readdir's own fd, now closed
  }
}

function linkTarget(file: string): string {
  try {
    return readlinkSync(file);
  } catch {
    return ""; // already gone
  }
}

function commandOf(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ").trim();
  } catch {
    return "gone";
  }
}
