import { setTimeout } from "node:timers/promises";
import { EchoClient, echoServer } from "../../test/e2e/daemon/echo-client.ts";
import { assertHostMatches, inventoryOf } from "../../test/e2e/daemon/host-inventory.ts";
import { createLoad, type LoadOptions } from "../../test/e2e/daemon/load.ts";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import { until } from "../../test/e2e/until.ts";
import { hostAddresses, joinToHost } from "../../test/e2e/uplink.ts";
import { quantile } from "../measure.ts";
import type { DaemonFigure } from "./figures.ts";
import { cpuTimeOf, rssOf } from "./process-usage.ts";

const connections = 10;
const firstEchoPort = 7000;

/** Returns the time from spawning the daemon until it reports ready, in ms. */
async function startTime(daemon: TestDaemon): Promise<number> {
  const start = performance.now();
  await daemon.start();
  return performance.now() - start;
}

/** Measures daemon startup time, CPU time and memory with no existing state. */
export async function emptyStarts(rounds: number): Promise<readonly DaemonFigure[]> {
  const [samples, cpu, memory]: [number[], number[], number[]] = [[], [], []];
  for (let round = 0; round < rounds; round++)
    await withDaemon(
      async (daemon) => {
        samples.push(await startTime(daemon));
        await setTimeout(1000); // worker threads may still be starting
        cpu.push(cpuTimeOf(daemon.pid));
        memory.push(rssOf(daemon.pid));
      },
      { started: false },
    );
  return [
    { what: "startup with no existing store", unit: "ms", figure: quantile(samples, 0.5), target: 500 },
    { what: "  CPU time, one second later", unit: "ms", figure: quantile(cpu, 0.5) },
    { what: "  daemon RSS, one second later", unit: "MB", figure: quantile(memory, 0.5) },
  ];
}

/** Measures restart time with many endpoints and published ports, and checks that connections survive. */
export async function fullStarts(endpoints: number, rounds: number): Promise<readonly DaemonFigure[]> {
  const load: LoadOptions = {
    clients: 50,
    sandboxes: endpoints - connections,
    networks: Math.ceil(endpoints / 500),
    firstPort: 10_000,
  };
  const [stops, kills]: [number[], number[]] = [[], []];
  await withDaemon(
    async (daemon) => {
      await createLoad(daemon, load);
      const open = await openConnections(daemon);
      for (let round = 0; round < rounds; round++)
        for (const [samples, signal] of [
          [stops, "SIGTERM"],
          [kills, "SIGKILL"],
        ] as const) {
          await daemon.kill(signal);
          await assertAlive(open);
          samples.push(await startTime(daemon));
          await assertAlive(open);
        }
      for (const one of open) one.end();
      await assertHostMatches(daemon, await inventoryOf(daemon));
    },
    { prepare: joinToHost },
  );
  const what = `startup with ${endpoints} endpoints and published ports,`;
  return [
    { what: `${what} after SIGTERM`, unit: "ms", figure: quantile(stops, 0.5), target: 3000 },
    { what: `${what} after kill -9`, unit: "ms", figure: quantile(kills, 0.5), target: 3000 },
  ];
}

/** Opens connections from an external host, each through a different published port. */
async function openConnections(daemon: TestDaemon): Promise<readonly EchoClient[]> {
  const open: EchoClient[] = [];
  for (let i = 0; i < connections; i++) {
    const port = firstEchoPort + i;
    const command = ["busybox", "nc", "-w", "2", "127.0.0.1", String(port)];
    await daemon.ok(
      "run",
      "-d",
      "--name",
      `echo${i}`,
      "-p",
      `${port}:${port}`,
      "--rootfs",
      "/",
      ...echoServer(port),
    );
    await until(
      "the echo server is listening",
      async () => (await daemon.weft("exec", `echo${i}`, ...command)).status === 0,
    );
    open.push(new EchoClient(daemon.outside, hostAddresses.ipv4, port));
  }
  await assertAlive(open);
  return open;
}

async function assertAlive(open: readonly EchoClient[]): Promise<void> {
  await Promise.all(open.map((one) => one.roundTrip()));
}
