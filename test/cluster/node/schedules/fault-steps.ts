import type { MemoryHost } from "../memory-cluster.ts";
import type { Scene, Step } from "./scene.ts";

/** Returns a step that does something to any of some hosts. */
function onHost(
  what: string,
  among: (scene: Scene) => readonly MemoryHost[],
  act: (host: MemoryHost, scene: Scene) => unknown,
): Step[1] {
  return async (scene) => {
    const host = scene.dice.any(among(scene));
    if (host === undefined) return;
    scene.look(); // what a host has is known only while its daemon runs
    scene.note(`${what} ${host.name}`);
    await act(host, scene);
  };
}

const all = ({ hosts }: Scene) => hosts;
const up = (scene: Scene) => scene.up;
const down = ({ hosts }: Scene) => hosts.filter(({ isUp }) => !isUp);
/** One of several managers that reaches etcd but no manager's port would be a fault of its own kind. */
const blockable = ({ hosts, managers }: Scene) =>
  managers.length === 1 ? hosts : hosts.slice(managers.length);

/** Starts a host's daemon, which needs room on the disk. */
export async function start(host: MemoryHost, scene: Scene): Promise<void> {
  host.isDiskFull = false;
  await scene.during(host.start());
}

/** Ends all cuts and blocks, and makes room on all disks. */
export function heal(scene: Scene): void {
  scene.note("heal");
  scene.cluster.heal();
  for (const host of scene.hosts) host.isDiskFull = false;
}

async function shutDown(host: MemoryHost, { shuttingDown }: Scene): Promise<void> {
  shuttingDown.add(host);
  await host.stop("shutdown");
  shuttingDown.delete(host);
  await host.powerOff();
}

function cutFromOne(host: MemoryHost, scene: Scene): void {
  const other = scene.dice.pick(scene.hosts.filter((one) => one !== host));
  const oneWay = scene.dice.oneIn(2);
  scene.note(`from ${other.name}${oneWay ? ", one way" : ""}`);
  scene.cluster.cut(host, other, { oneWay });
}

function cutFromAll(host: MemoryHost, { cluster, dice }: Scene): void {
  const oneWay = dice.oneIn(3);
  for (const other of cluster.hosts) if (other !== host) cluster.cut(host, other, { oneWay });
}

function fillDisk(host: MemoryHost): void {
  host.isDiskFull = true;
}

/** Most waits are near the heartbeat timeout. A few outlast the restart grace, which costs as much as several schedules. */
function wait(scene: Scene): Promise<void> {
  const { dice } = scene;
  const ms = dice.oneIn(300) ? 320_000 : dice.between(1, dice.pick([500, 4000, 12_000, 20_000]));
  scene.note(`wait ${ms} ms`);
  return scene.wait(ms);
}

/** What happens to hosts and to the network between them. */
export const faultSteps: readonly Step[] = [
  [2, onHost("kill", up, (host) => host.kill())],
  [2, onHost("stop", up, (host) => host.stop())],
  [1, onHost("shut down", up, shutDown)],
  [1, onHost("cut the power of", all, (host) => host.powerOff())],
  [8, onHost("start", down, start)],
  [3, onHost("cut", all, cutFromOne)],
  [2, onHost("isolate", all, cutFromAll)],
  [1, onHost("block", blockable, (host, { cluster }) => cluster.block(host))],
  [1, onHost("fill the disk of", up, fillDisk)],
  [4, heal],
  [
    1,
    async (scene) =>
      void (await scene.command("rotate the keys", (manager) => manager.rotation.turnKeys(() => true, true))),
  ],
  [
    1,
    async (scene) => void (await scene.command("rotate the CA", (manager) => manager.rotation.turnCa(true))),
  ],
  [14, wait],
];
