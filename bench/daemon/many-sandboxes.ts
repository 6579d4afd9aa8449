import {
  type CrowdOptions,
  crowdName,
  idleCommand,
  makeCrowd,
  removeCrowd,
} from "../../test/e2e/daemon/crowd.ts";
import { accountOf, assertHostHolds } from "../../test/e2e/daemon/host-account.ts";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import { timed } from "../measure.ts";
import type { DaemonFigure } from "./figures.ts";
import { available, monitorsOf, residentOf } from "./process-memory.ts";

const seconds = async (work: () => Promise<unknown>) => {
  const start = performance.now();
  await work();
  return (performance.now() - start) / 1000;
};

/** Measures time and memory while 200 concurrent clients create and remove containers. */
export async function manySandboxes(sandboxes: number, rounds: number): Promise<readonly DaemonFigure[]> {
  const crowd: CrowdOptions = {
    clients: 200,
    sandboxes,
    networks: Math.ceil(sandboxes / 200),
    command: idleCommand,
  };
  const figures: DaemonFigure[] = [];
  await withDaemon(async (daemon) => {
    const before = { daemon: residentOf(daemon.pid), machine: available() };
    const making = await seconds(() => makeCrowd(daemon, crowd));
    const made = { daemon: residentOf(daemon.pid), machine: available() };
    const [monitor = 0] = monitorsOf(daemon);
    const title = `${crowd.clients} concurrent clients, ${sandboxes} containers`;
    const each = (mb: number) => (mb * 1000) / sandboxes;
    figures.push(
      { what: `${title}: create all`, unit: "s", figure: making },
      { what: "  daemon RSS with no containers", unit: "MB", figure: before.daemon },
      { what: `  with ${sandboxes}`, unit: "MB", figure: made.daemon },
      { what: "  per container", unit: "kB", figure: each(made.daemon - before.daemon) },
      {
        what: "  RSS of one conmon process",
        unit: "kB",
        figure: residentOf(monitor) * 1000,
      },
      { what: "  RSS of one container process", unit: "kB", figure: await commandMemory(daemon) },
      {
        what: "  total host memory per container, including kernel memory",
        unit: "kB",
        figure: each(before.machine - made.machine),
      },
      ...(await listing(daemon, sandboxes, rounds)),
    );
    await daemon.kill();
    const restart = await seconds(() => daemon.start());
    figures.push(
      { what: `  ready again after kill -9 with ${sandboxes}`, unit: "ms", figure: restart * 1000 },
      { what: "  daemon RSS after the restart", unit: "MB", figure: residentOf(daemon.pid) },
    );
    await assertHostHolds(daemon, await accountOf(daemon));
    figures.push({
      what: "  remove all",
      unit: "s",
      figure: await seconds(() => removeCrowd(daemon, crowd)),
    });
    await assertHostHolds(daemon, await accountOf(daemon));
  });
  return figures;
}

/** Returns the RSS of the first container's process, in kB. */
async function commandMemory({ client }: TestDaemon): Promise<number> {
  return residentOf((await client.container(crowdName(0))).State.Pid) * 1000;
}

async function listing(daemon: TestDaemon, count: number, rounds: number): Promise<readonly DaemonFigure[]> {
  const api = await timed(rounds * 2, () => daemon.client.containers(), 3);
  const whole = await timed(rounds * 2, () => daemon.ok("ps"), 1);
  return [
    { what: `  weft ps with ${count}: API latency`, unit: "ms", figure: api.medianMs, aim: 200 },
    { what: `  weft ps with ${count}: end to end`, unit: "ms", figure: whole.medianMs, aim: 200 },
  ];
}
