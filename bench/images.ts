import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { weftProgram } from "../test/cli/weft-program.ts";
import { imageOf } from "../test/containers/images/crafted-image.ts";
import { FakeRegistry } from "../test/containers/images/fake-registry.ts";
import { withDaemon } from "../test/e2e/daemon/test-daemon.ts";
import { withNetns } from "../test/support/netns-fixture.ts";
import { debianImage } from "../test/support/peers/debian-images.ts";
import { newestDocker, newestDockerClient, versionOf } from "../test/support/peers/docker-releases.ts";
import { withDockerd } from "../test/support/peers/dockerd.ts";
import { ownNetns, runProgram } from "../test/support/peers/programs.ts";
import type { Comparison } from "./peers/compare.ts";
import { Samples } from "./peers/row.ts";

export const imagesPart = "images";

/** A daemon that pulls and runs images. */
interface Runner {
  readonly who: "weft" | "dockerd";
  /** CLI arguments that precede the subcommand. */
  readonly command: readonly [string, ...string[]];
  readonly netns: string;
  /** Image storage directory. */
  readonly dir: string;
}

/** Compares pull time, disk usage and `run --rm` latency with the latest Docker. */
export async function images(rounds: number): Promise<Comparison> {
  let figures: Comparison = { versions: {}, rows: [] };
  await withDaemon((daemon) =>
    withNetns(["host"], ({ host }) =>
      withDockerd(host.path, {}, async ({ socketPath }) => {
        host.exec("ip", "link", "set", "lo", "up");
        const rows = await measure(rounds * 4, [
          {
            who: "weft",
            command: [process.execPath, weftProgram, "-H", daemon.socketPath],
            netns: daemon.netns.path,
            dir: join(daemon.root, "images"),
          },
          {
            who: "dockerd",
            command: [newestDockerClient(), "-H", `unix://${socketPath}`],
            netns: host.path,
            dir: join(dirname(socketPath), "data"),
          },
        ]);
        const weft = await daemon.ok("version", "--format", "{{.Client.Version}}");
        figures = { versions: { weft, dockerd: versionOf(newestDocker) }, rows };
      }),
    ),
  );
  return figures;
}

async function measure(rounds: number, runners: readonly Runner[]) {
  const firstPull = new Samples("pull a Debian image with Python", "ms");
  const laterPull = new Samples("pull a variant with one new 1 MB layer", "ms");
  const quietPull = new Samples("pull a 1 MB image", "ms");
  const busyPull = new Samples("pull a 1 MB image beside 300 MB of unwritten data", "ms");
  const disk = new Samples("disk usage of ten such images", "MB");
  const run = new Samples("run --rm with a cached image", "ms");
  const timeOf = async ({ command: [program, ...options] }: Runner, ...args: string[]) => {
    const start = performance.now();
    await runProgram(ownNetns, program, [...options, ...args], { timeoutMs: 120_000 });
    return performance.now() - start;
  };
  const ten = Array.from({ length: 10 }, () =>
    debianImage(["python3"], [{ name: "own", content: randomBytes(1_000_000) }], { Cmd: ["true"] }),
  );
  for (const runner of runners) {
    const registry = await FakeRegistry.start(runner.netns);
    const before = megabytesIn(runner.dir);
    for (const [at, image] of ten.entries())
      (at === 0 ? firstPull : laterPull).add(
        runner.who,
        await timeOf(runner, "pull", registry.push(`app:${at}`, image)),
      );
    disk.add(runner.who, megabytesIn(runner.dir) - before);
    const unwritten = join(runner.dir, "unwritten");
    const pullSmall = () => {
      const image = imageOf([[{ name: "own", content: randomBytes(1_000_000) }]]);
      return timeOf(runner, "pull", registry.push(`small:${image.id}`, image));
    };
    for (let round = 0; round < 7; round++) {
      quietPull.add(runner.who, await pullSmall());
      writeFileSync(unwritten, Buffer.alloc(300e6, 1));
      busyPull.add(runner.who, await pullSmall());
      rmSync(unwritten);
    }
    await timeOf(runner, "tag", `${registry.host}/app:0`, "app");
    await registry.close();
  }
  for (let round = 0; round <= rounds; round++)
    for (const runner of round % 2 === 0 ? runners : runners.toReversed()) {
      const took = await timeOf(runner, "run", "--rm", "app");
      if (round > 0) run.add(runner.who, took);
    }
  return [firstPull, laterPull, quietPull, busyPull, disk, run].map((samples) => samples.row());
}

function megabytesIn(dir: string): number {
  const script = 'mkdir -p "$0"; du --summarize --one-file-system --block-size=1 "$0"';
  return Number.parseInt(execFileSync("sh", ["-c", script, dir], { encoding: "utf8" }), 10) / 1e6;
}
