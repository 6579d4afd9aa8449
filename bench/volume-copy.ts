// Compares `weft volume import` and `export` with tar in a Docker container, which is how Docker's manual does both.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { weftProgram } from "../test/cli/weft-program.ts";
import { withNetns } from "../test/support/netns-fixture.ts";
import { newestDockerClient } from "../test/support/peers/docker-releases.ts";
import { Dockerd } from "../test/support/peers/dockerd.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { withHosts } from "./encryption/clusters.ts";
import { timed } from "./measure.ts";

export const volumeCopyPart = "volume-copy";

const fileBytes = 100_000;

export function volumeCopy(rounds: number): Promise<ClusterScaleFigures> {
  return withNetns(["host"], ({ host }) =>
    withHosts(1, async (take) => {
      using dir = mkdtempDisposableSync(join(tmpdir(), "weft-volume-copy-"));
      const dockerd = await Dockerd.start(host.path);
      try {
        await dockerd.importBusybox();
        const weft = `'${process.execPath}' '${weftProgram}' -H ${take().socketPath} volume`;
        const docker = `'${newestDockerClient()}' -H unix://${dockerd.socketPath} run --rm --network none -v ${dir.path}:/backup`;
        const figures: Record<string, string> = {};
        for (const megabytes of [100, 1000]) {
          writeArchive(dir.path, megabytes);
          const compare = async (what: string, ...commands: readonly ((volume: string) => string)[]) => {
            const [ours = 0, theirs = 0] = await Array.fromAsync(commands, async (command) => {
              let count = 0;
              const run = () =>
                execFileSync("sh", ["-c", command(`v${megabytes}-${count++}`)], { cwd: dir.path });
              return (await timed(megabytes > 100 ? 1 : rounds, run, 0)).medianMs;
            });
            figures[`volume ${what}, ${megabytes} MB`] =
              `weft ${ours.toFixed(0)} ms, Docker ${theirs.toFixed(0)} ms (${(ours / theirs).toFixed(2)}×)`;
          };
          await compare(
            "import",
            (volume) => `${weft} import ${volume} in.tar`,
            (volume) => `${docker} -v ${volume}:/data busybox tar -xf /backup/in.tar -C /data`,
          );
          await compare(
            "export",
            (volume) => `${weft} export ${volume} > out.tar`,
            (volume) => `${docker} -v ${volume}:/data busybox tar -cf /backup/out.tar -C /data .`,
          );
        }
        return figures;
      } finally {
        await dockerd.stop();
      }
    }),
  );
}

/** Writes `in.tar` with random files. */
function writeArchive(dir: string, megabytes: number): void {
  using files = mkdtempDisposableSync(join(dir, "files-"));
  for (let number = 0; number < (megabytes * 1e6) / fileBytes; number++) {
    const parent = join(files.path, String(number % 20));
    mkdirSync(parent, { recursive: true });
    writeFileSync(join(parent, String(number)), randomBytes(fileBytes));
  }
  execFileSync("tar", ["-cf", join(dir, "in.tar"), "-C", files.path, "."]);
}
