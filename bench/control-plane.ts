import { mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LmdbStore } from "../src/core/store/index.ts";
import { Controller, type Endpoint, type Network, type Sandbox } from "../src/index.ts";
import { createNetns, mountPrivateDir, removeNetns, unmountPrivateDir } from "../src/linux/kernel/index.ts";
import { BareNetlink } from "./bare-netlink.ts";
import { type Timing, timed, timingOf } from "./measure.ts";

/** Timings for one operation with a given number of existing networks. */
export interface ControlPlaneRow {
  readonly operation: string;
  readonly networks: number;
  readonly weft: Timing;
  /**
   * The same operation with raw netlink calls. Omitted if the `weft` timing does not include background
   * teardown.
   */
  readonly kernel?: Timing;
  /** Number of durable store commits that the operation makes. */
  readonly commits: number;
}

export interface ControlPlaneFigures {
  readonly commit: Timing;
  readonly rows: readonly ControlPlaneRow[];
}

const runs = 30;

/** Times weft's operations against raw netlink. `sizes` lists how many networks to create first. */
export async function controlPlane(sizes: readonly number[]): Promise<ControlPlaneFigures> {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-bench-")));
  const namespaces = join(dir, "netns");
  mountPrivateDir(namespaces);
  // Defer namespace deletion to the end. Tearing down many bridges takes the kernel many seconds, during
  // which it holds the lock that every measured operation needs.
  const cleanups: (() => unknown)[] = [];
  try {
    const commit = await durableCommit(join(dir, "store"));
    const rows: ControlPlaneRow[] = [];
    for (const size of sizes) rows.push(...(await atSize(dir, namespaces, size, cleanups)));
    return { commit, rows };
  } finally {
    for (const step of cleanups) await step();
    unmountPrivateDir(namespaces);
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Times a durable transaction with three puts. */
async function durableCommit(path: string): Promise<Timing> {
  await using store = await LmdbStore.open({ path, schema: { version: 1, migrations: [] } });
  const value = { name: "x".repeat(200) };
  return await timed(100, (run) =>
    store.transact((transaction) => {
      for (let i = 0; i < 3; i++) transaction.put(`bench/${run}/${i}`, value);
    }),
  );
}

async function atSize(
  dir: string,
  namespaces: string,
  size: number,
  cleanups: (() => unknown)[],
): Promise<ControlPlaneRow[]> {
  const bare = await kernelBaselines(namespaces, size, cleanups);
  const host = join(namespaces, `host${size}`);
  createNetns(host);
  const root = join(dir, `root${size}`);
  mkdirSync(root);
  const controller = await Controller.open({
    root,
    hostNetns: host,
    defaultAddressPools: [{ base: "10.0.0.0/8", size: 24 }],
  });
  cleanups.push(async () => {
    await controller.close();
    removeNetns(host);
    unmountPrivateDir(join(root, "run"));
  });
  for (let i = 0; i < size; i++) await controller.createNetwork("bridge", `there${i}`);
  return weftRows(controller, size, bare);
}

interface Baselines {
  readonly network: Timing;
  readonly networkDelete: Timing;
  readonly join: Timing;
  readonly leave: Timing;
  readonly sandboxWithEndpoint: Timing;
}

/** Measures the kernel baseline for each operation, with `size` existing bridges. */
async function kernelBaselines(
  namespaces: string,
  size: number,
  cleanups: (() => unknown)[],
): Promise<Baselines> {
  const host = join(namespaces, `bare-host${size}`);
  createNetns(host);
  const sandboxDir = join(namespaces, `bare-sandboxes${size}`);
  mkdirSync(sandboxDir);
  const bare = new BareNetlink(host, sandboxDir);
  cleanups.push(() => {
    bare.close();
    removeNetns(host);
  });
  for (let i = 0; i < size; i++) bare.createNetwork(i);
  const bridges: number[] = [];
  const network = await timed(runs, (run) => bridges.push(bare.createNetwork(size + run)));
  const sandboxes = bridges.map((_index, run) => bare.createSandbox(run));
  const veths: number[] = [];
  const joined = await timed(runs, (run) =>
    veths.push(bare.join(run, at(bridges, run), at(sandboxes, run), size + run)),
  );
  const more: string[] = [];
  const sandboxWithEndpoint = await timed(runs, (run) => {
    const path = bare.createSandbox(sandboxes.length + run);
    more.push(path);
    bare.join(1000 + run, at(bridges, run), path, size + run);
  });
  const leave = await timed(runs, (run) => bare.leave(at(veths, run)));
  const networkDelete = await timed(runs, (run) => bare.deleteNetwork(size + run, at(bridges, run)));
  cleanups.push(() => {
    for (const path of [...sandboxes, ...more]) bare.deleteSandbox(path);
  });
  return { network, networkDelete, join: joined, leave, sandboxWithEndpoint };
}

function at<T>(list: readonly T[], index: number): T {
  const value = list[index];
  if (value === undefined) throw new RangeError(`index ${index} is out of range`);
  return value;
}

async function weftRows(controller: Controller, size: number, bare: Baselines): Promise<ControlPlaneRow[]> {
  const networks: Network[] = [];
  const create = await timed(runs, async (run) =>
    networks.push(await controller.createNetwork("bridge", `bench${run}`)),
  );
  const sandboxes: Sandbox[] = [];
  for (let run = 0; run < networks.length; run++) sandboxes.push(await controller.createSandbox(`c${run}`));
  const endpoints: Endpoint[] = [];
  const connect = await timed(runs, async (run) =>
    endpoints.push(await at(sandboxes, run).connect(at(networks, run))),
  );
  const whole: Sandbox[] = [];
  const sandboxWith = await timed(runs, async (run) =>
    whole.push(await controller.createSandbox(`w${run}`, { endpoints: [{ network: at(networks, run) }] })),
  );
  const leave = await timeTeardown(controller, (run) => at(endpoints, run).leave());
  const remove = await timeTeardown(controller, (run) => at(whole, run).delete());
  for (const endpoint of endpoints) await endpoint.delete();
  for (const sandbox of sandboxes) await sandbox.delete();
  await controller.idle();
  const networkDelete = await timeTeardown(controller, (run) => at(networks, run).delete());
  return [
    { operation: "create a bridge network", networks: size, weft: create, kernel: bare.network, commits: 1 },
    {
      operation: "create an endpoint and join it to a sandbox",
      networks: size,
      weft: connect,
      kernel: bare.join,
      commits: 1,
    },
    {
      operation: "create a sandbox with an endpoint",
      networks: size,
      weft: sandboxWith,
      kernel: bare.sandboxWithEndpoint,
      commits: 1,
    },
    { operation: "leave, until the call returns", networks: size, weft: leave.returned, commits: 1 },
    { operation: "leave, total time", networks: size, weft: leave.done, kernel: bare.leave, commits: 2 },
    {
      operation: "delete a sandbox, until the call returns",
      networks: size,
      weft: remove.returned,
      commits: 1,
    },
    {
      operation: "delete a sandbox, total time",
      networks: size,
      weft: remove.done,
      kernel: bare.leave,
      commits: 2,
    },
    {
      operation: "delete a network, until the call returns",
      networks: size,
      weft: networkDelete.returned,
      commits: 1,
    },
    {
      operation: "delete a network, total time",
      networks: size,
      weft: networkDelete.done,
      kernel: bare.networkDelete,
      commits: 2,
    },
  ];
}

/** Measures both the time until the call returns and the time until background teardown finishes. */
async function timeTeardown(controller: Controller, work: (run: number) => Promise<void>) {
  const returned: number[] = [];
  const done = await timed(runs, async (run) => {
    const start = performance.now();
    await work(run);
    returned.push(performance.now() - start);
    await controller.idle();
  });
  return { returned: timingOf(returned), done };
}
