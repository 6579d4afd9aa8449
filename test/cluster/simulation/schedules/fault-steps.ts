import type { MemoryHost } from "../memory-cluster.ts";
import { clockOffsets } from "./clock-jumps.ts";
import type { Fixture, ScheduleStep } from "./fixture.ts";

/** Returns a step that applies `act` to a random host from `among`. */
function onHost(
  what: string,
  among: (fixture: Fixture) => readonly MemoryHost[],
  act: (host: MemoryHost, fixture: Fixture) => unknown,
): ScheduleStep[1] {
  return async (fixture) => {
    const host = fixture.dice.any(among(fixture));
    if (host === undefined) return;
    fixture.check(); // host state is only visible while its daemon runs
    fixture.note(`${what} ${host.name}`);
    await act(host, fixture);
  };
}

const all = ({ hosts }: Fixture) => hosts;
const up = (fixture: Fixture) => fixture.up;
const down = ({ hosts }: Fixture) => hosts.filter(({ isUp }) => !isUp);
/**
 * Hosts whose connections to managers may be blocked. In a multi-manager cluster this excludes the managers:
 * they would still reach etcd, which is a different failure mode.
 */
const blockable = ({ hosts, managers }: Fixture) =>
  managers.length === 1 ? hosts : hosts.slice(managers.length);

/** Clears the disk-full fault and starts the host's daemon. */
export async function start(host: MemoryHost, fixture: Fixture): Promise<void> {
  host.isDiskFull = false;
  await fixture.during(host.start());
}

/** Clears all partitions, blocked ports, CPU limits, disk-full faults and wrong clocks. */
export function heal(fixture: Fixture): void {
  fixture.note("heal");
  fixture.cluster.heal();
  for (const host of fixture.hosts) {
    host.isDiskFull = false;
    host.clockOffset = 0;
  }
  for (const host of fixture.up) host.throttle(0);
}

async function shutDown(host: MemoryHost, { shuttingDown }: Fixture): Promise<void> {
  shuttingDown.add(host);
  await host.stop("shutdown");
  shuttingDown.delete(host);
  await host.powerOff();
}

function cutFromOne(host: MemoryHost, fixture: Fixture): void {
  const other = fixture.dice.pick(fixture.hosts.filter((one) => one !== host));
  const oneWay = fixture.dice.oneIn(2);
  fixture.note(`from ${other.name}${oneWay ? ", one way" : ""}`);
  fixture.cluster.cut(host, other, { oneWay });
}

function cutFromAll(host: MemoryHost, { cluster, dice }: Fixture): void {
  const oneWay = dice.oneIn(3);
  for (const other of cluster.hosts) if (other !== host) cluster.cut(host, other, { oneWay });
}

function setClock(host: MemoryHost, fixture: Fixture): void {
  host.clockOffset = fixture.dice.pick(clockOffsets.filter((offset) => offset !== host.clockOffset));
  fixture.note(`to an offset of ${host.clockOffset} ms`);
}

function slowDown(host: MemoryHost, fixture: Fixture): void {
  const periodMs = fixture.dice.pick([100, 400, 1000]);
  fixture.note(`to one time slice in ${periodMs} ms`);
  host.throttle(periodMs);
}

function fillDisk(host: MemoryHost): void {
  host.isDiskFull = true;
}

/**
 * Advances time by a random amount, usually close to the heartbeat timeout. Only rarely waits longer than the
 * restart grace period, because that is slow to simulate.
 */
function wait(fixture: Fixture): Promise<void> {
  const { dice } = fixture;
  const ms = dice.oneIn(300) ? 320_000 : dice.between(1, dice.pick([500, 4000, 12_000, 20_000]));
  fixture.note(`wait ${ms} ms`);
  return fixture.wait(ms);
}

/** Steps that inject host and network faults. */
export const faultSteps: readonly ScheduleStep[] = [
  [2, onHost("kill", up, (host) => host.kill())],
  [2, onHost("stop", up, (host) => host.stop())],
  [1, onHost("shut down", up, shutDown)],
  [1, onHost("power off", all, (host) => host.powerOff())],
  [8, onHost("start", down, start)],
  [3, onHost("cut", all, cutFromOne)],
  [2, onHost("isolate", all, cutFromAll)],
  [1, onHost("block", blockable, (host, { cluster }) => cluster.block(host))],
  [1, onHost("fill the disk of", up, fillDisk)],
  [3, onHost("set the clock of", all, setClock)],
  [2, onHost("slow down", up, slowDown)],
  [4, heal],
  [
    1,
    async (fixture) =>
      void (await fixture.command("rotate the keys", (manager) =>
        manager.rotation.advanceKeys(() => true, true),
      )),
  ],
  [
    1,
    async (fixture) =>
      void (await fixture.command("rotate the CA", (manager) => manager.rotation.advanceCa(true))),
  ],
  [14, wait],
];
