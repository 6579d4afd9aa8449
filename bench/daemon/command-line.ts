import { spawnSync } from "node:child_process";
import { weftProgram } from "../../test/cli/weft-program.ts";
import { idleCommand } from "../../test/e2e/daemon/load.ts";
import { type TestDaemon, withDaemon } from "../../test/e2e/daemon/test-daemon.ts";
import { withNetns } from "../../test/support/netns-fixture.ts";
import { newestDockerClient } from "../../test/support/peers/docker-releases.ts";
import { withDockerd } from "../../test/support/peers/dockerd.ts";
import { ownNetns, runProgram } from "../../test/support/peers/programs.ts";
import { quantile, timed } from "../measure.ts";
import type { DaemonFigure } from "./figures.ts";

/** Name of the image built by test/support/peers/busybox-image.ts. */
const dockerImage = "busybox";

/** A CLI command to time, with optional untimed cleanup. */
interface TimedCommand {
  readonly what: string;
  readonly argv: readonly [string, ...string[]];
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
  readonly target?: number;
  readonly after?: () => Promise<unknown>;
}

/** Times short CLI commands from start to exit, alternating with the equivalent Docker commands. */
export async function commandLine(rounds: number): Promise<readonly DaemonFigure[]> {
  const figures: DaemonFigure[] = [];
  await withDaemon(async (daemon) => {
    await withNetns(["host", "container"], ({ host, container }) =>
      withDockerd(host.path, {}, async (dockerd) => {
        const docker = [newestDockerClient(), "-H", `unix://${dockerd.socketPath}`] as const;
        await dockerd.importBusybox();
        await daemon.ok("run", "-d", "--name", "leadership", "--rootfs", "/", ...idleCommand);
        const runArgs = ["run", "-d", "--name", "leadership", dockerImage, "sleep", "1000000"];
        await runProgram(ownNetns, docker[0], [...docker.slice(1), ...runArgs]);
        figures.push(
          ...(await timeInterleaved(rounds * 4, [
            ...weftCommands(daemon),
            cniAdd(daemon, container.path),
            ...dockerCommands(docker),
            { what: "node -e 0 (Node.js startup baseline)", argv: [process.execPath, "-e", "0"] },
          ])),
          {
            what: "API latency of weft ps",
            unit: "ms",
            figure: (await timed(20, () => daemon.client.containers())).medianMs,
          },
          await daemonLatency(daemon, "createAttachment"),
        );
      }),
    );
  });
  return [...figures, await upTime(rounds)];
}

function weftCommands(daemon: TestDaemon): readonly TimedCommand[] {
  const weft = [process.execPath, weftProgram] as const;
  const env = { WEFT_HOST: daemon.socketPath };
  const remove = () => daemon.client.removeContainer("timed", { force: true });
  return [
    { what: "weft version", argv: [...weft, "version"], env, target: 120 },
    { what: "weft network ls", argv: [...weft, "network", "ls"], env, target: 120 },
    { what: "weft ps", argv: [...weft, "ps"], env, target: 120 },
    {
      what: "weft run -d",
      argv: [...weft, "run", "-d", "--name", "timed", "--rootfs", "/", ...idleCommand],
      env,
      after: remove,
    },
    {
      what: "weft run, container exits immediately",
      argv: [...weft, "run", "--name", "timed", "--rootfs", "/", "busybox", "true"],
      env,
      after: remove,
    },
    { what: "weft exec", argv: [...weft, "exec", "leadership", "true"], env },
  ];
}

function cniAdd(daemon: TestDaemon, netns: string): TimedCommand {
  const env = {
    WEFT_HOST: daemon.socketPath,
    CNI_COMMAND: "ADD",
    CNI_CONTAINERID: "timed",
    CNI_IFNAME: "eth0",
    CNI_NETNS: netns,
  };
  const input = JSON.stringify({ cniVersion: "1.0.0", name: "bridge", type: "weft-cni" });
  const add: TimedCommand = { what: "CNI ADD", argv: [process.execPath, weftProgram, "cni"], env, input };
  return { ...add, after: async () => timeOf({ ...add, env: { ...env, CNI_COMMAND: "DEL" } }) };
}

/** Reads the mean duration of an operation from the daemon's metrics. */
async function daemonLatency(daemon: TestDaemon, operation: string): Promise<DaemonFigure> {
  const metrics = await daemon.ok("metrics");
  const [sum = 0, count = 0] = ["sum", "count"].map((part) =>
    Number(new RegExp(`_seconds_${part}\\{operation="${operation}".*\\} (.*)`).exec(metrics)?.[1]),
  );
  return { what: `time in the daemon for ${operation}, mean`, unit: "ms", figure: (1000 * sum) / count };
}

function dockerCommands(docker: readonly [string, ...string[]]): readonly TimedCommand[] {
  const remove = () => runProgram(ownNetns, docker[0], [...docker.slice(1), "rm", "-f", "timed"]);
  const run = [...docker, "run", "--name", "timed"] as const;
  return [
    { what: "docker version", argv: [...docker, "version"] },
    { what: "docker network ls", argv: [...docker, "network", "ls"] },
    {
      what: "docker run -d",
      argv: [...docker, "run", "-d", "--name", "timed", dockerImage, "sleep", "1000000"],
      after: remove,
    },
    {
      what: "docker run, container exits immediately",
      argv: [...run, dockerImage, "true"],
      after: remove,
    },
    { what: "docker exec", argv: [...docker, "exec", "leadership", "true"] },
  ];
}

/** Returns each command's median duration in ms, after one warm-up round. */
async function timeInterleaved(
  rounds: number,
  commands: readonly TimedCommand[],
): Promise<readonly DaemonFigure[]> {
  const all = commands.map((command) => ({ command, samples: [] as number[] }));
  for (let round = 0; round <= rounds; round++)
    for (const { command, samples } of all) {
      const took = timeOf(command);
      if (round > 0) samples.push(took);
      await command.after?.();
    }
  return all.map(({ command: { what, target }, samples }) => ({
    what,
    unit: "ms",
    figure: quantile(samples, 0.5),
    ...(target !== undefined && { target }),
  }));
}

function timeOf({ what, argv: [program, ...args], env, input = "" }: TimedCommand): number {
  const start = performance.now();
  const { status, stderr } = spawnSync(program, args, {
    env: { PATH: process.env.PATH, ...env },
    input,
    encoding: "utf8",
    cwd: "/",
  });
  const took = performance.now() - start;
  if (status !== 0) throw new Error(`${what}: ${stderr}`);
  return took;
}

/** Times `weft up` on a fresh host. */
async function upTime(rounds: number): Promise<DaemonFigure> {
  const samples: number[] = [];
  for (let round = 0; round < rounds; round++)
    await withDaemon(
      async ({ netns, dirs }) => {
        const start = performance.now();
        netns.exec(process.execPath, weftProgram, "up", ...dirs);
        samples.push(performance.now() - start);
      },
      { started: false },
    );
  return { what: "weft up", unit: "ms", figure: quantile(samples, 0.5) };
}
