import type { MemoryHost } from "../memory-cluster.ts";
import type { Scene, Step } from "./scene.ts";

/** Returns a step that applies `act` to a random host from `among`. */
function onHost(
  what: string,
  among: (scene: Scene) => readonly MemoryHost[],
  act: (host: MemoryHost, scene: Scene) => unknown,
): Step[1] {
  return async (scene) => {
    const host = scene.dice.any(among(scene));
    if (host === undefined) return;
    scene.look(); // host state is only visible while its daemon runs
    scene.note(`${what} ${host.name}`);
    await act(host, scene);
  };
}

const all = ({ hosts }: Scene) => hosts;
const up = (scene: Scene) => scene.up;
const down = ({ hosts }: Scene) => hosts.filter(({ isUp }) => !isUp);
/**
 * Excludes managers in a multi-manager cluster: reaching etcd but no manager port is a separate failure mode.
 */
const blockable = ({ hosts, managers }: Scene) =>
  managers.length === 1 ? hosts : hosts.slice(managers.length);

/** Clears the disk-full fault and starts the host's daemon. */
export async function start(host: MemoryHost, scene: Scene): Promise<void> {
  host.isDiskFull = false;
  await scene.during(host.start());
}

/** Clears all partitions, blocked ports and disk-full faults. */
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

/**
 * Most waits are around the heartbeat timeout. Waits beyond the restart grace period are rare, because each
 * costs as much as several schedules.
 */
function wait(scene: Scene): Promise<void> {
  const { dice } = scene;
  const ms = dice.oneIn(300) ? 320_000 : dice.between(1, dice.pick([500, 4000, 12_000, 20_000]));
  scene.note(`wait ${ms} ms`);
  return scene.wait(ms);
}

/** Steps that inject host and network faults. */
export const faultSteps: readonly Step[] = [
  [2, onHost("kill", up, (host) => host.kill())],
  [2, onHost("stop", up, (host) => host.stop())],
  [1, onHost("shut down", up, shutDown)],
  [1, onHost("power off", all, (host) => host.powerOff())],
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
