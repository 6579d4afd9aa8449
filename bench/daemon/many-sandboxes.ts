import { assertHostMatches, inventoryOf } from "../../test/e2e/daemon/host-inventory.ts";
import {
  containerName,
  createLoad,
  idleCommand,
  type LoadOptions,
  removeLoad,
} from "../../test/e2e/daemon/load.ts";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import { timed } from "../measure.ts";
import type { DaemonFigure } from "./figures.ts";
import { availableMemory, monitorsOf, rssOf } from "./process-usage.ts";

const seconds = async (work: () => Promise<unknown>) => {
  const start = performance.now();
  await work();
  return (performance.now() - start) / 1000;
};

/** Measures time and memory while 200 concurrent clients create and remove containers. */
export async function manySandboxes(sandboxes: number, rounds: number): Promise<readonly DaemonFigure[]> {
  const load: LoadOptions = {
    clients: 200,
    sandboxes,
    networks: Math.ceil(sandboxes / 200),
    command: idleCommand,
  };
  const figures: DaemonFigure[] = [];
  await withDaemon(async (daemon) => {
    const before = { daemon: rssOf(daemon.pid), machine: availableMemory() };
    const createTime = await seconds(() => createLoad(daemon, load));
    const after = { daemon: rssOf(daemon.pid), machine: availableMemory() };
    const [monitor = 0] = monitorsOf(daemon);
    const title = `${load.clients} concurrent clients, ${sandboxes} containers`;
    const each = (mb: number) => (mb * 1000) / sandboxes;
    figures.push(
      { what: `${title}: create all`, unit: "s", figure: createTime },
      { what: "  daemon RSS with no containers", unit: "MB", figure: before.daemon },
      { what: `  with ${sandboxes} containers`, unit: "MB", figure: after.daemon },
      { what: "  per container", unit: "kB", figure: each(after.daemon - before.daemon) },
      {
        what: "  RSS of one conmon process",
        unit: "kB",
        figure: rssOf(monitor) * 1000,
      },
      { what: "  RSS of one container process", unit: "kB", figure: await containerMemory(daemon) },
      {
        what: "  total host memory per container, including kernel memory",
        unit: "kB",
        figure: each(before.machine - after.machine),
      },
      ...(await listing(daemon, sandboxes, rounds)),
    );
    await daemon.kill();
    const restart = await seconds(() => daemon.start());
    figures.push(
      { what: `  restart after kill -9 with ${sandboxes} containers`, unit: "ms", figure: restart * 1000 },
      { what: "  daemon RSS after the restart", unit: "MB", figure: rssOf(daemon.pid) },
    );
    await assertHostMatches(daemon, await inventoryOf(daemon));
    figures.push({
      what: "  remove all",
      unit: "s",
      figure: await seconds(() => removeLoad(daemon, load)),
    });
    await assertHostMatches(daemon, await inventoryOf(daemon));
  });
  return figures;
}

/** Returns the RSS of the first container's process, in kB. */
async function containerMemory({ client }: TestDaemon): Promise<number> {
  return rssOf((await client.container(containerName(0))).State.Pid) * 1000;
}

async function listing(daemon: TestDaemon, count: number, rounds: number): Promise<readonly DaemonFigure[]> {
  const api = await timed(rounds * 2, () => daemon.client.containers(), 3);
  const whole = await timed(rounds * 2, () => daemon.ok("ps"), 1);
  return [
    { what: `  weft ps with ${count}: API latency`, unit: "ms", figure: api.medianMs, target: 200 },
    { what: `  weft ps with ${count}: end to end`, unit: "ms", figure: whole.medianMs, target: 200 },
  ];
}
