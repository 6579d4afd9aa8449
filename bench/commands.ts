// Compares short commands with their peers: `stack config` with Compose, and `service ls` over SSH with Docker.

import { appendFileSync, cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { dockerCompose } from "../test/support/peers/conda.ts";
import { newestDockerClient } from "../test/support/peers/docker-releases.ts";
import { withDockerd } from "../test/support/peers/dockerd.ts";
import { runProgram, startServer } from "../test/support/peers/programs.ts";
import { type Sshd, withSshd } from "../test/support/peers/sshd.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { formCluster, withHosts } from "./encryption/clusters.ts";
import { medianRatio, quantile } from "./measure.ts";

export const commandsPart = "commands";

const [roundTripMs, proxyPort, runsPerRound] = [50, 2222, 4];
const remote = `ssh://127.0.0.1:${proxyPort}`;

/** The peer's command comes last. */
const comparisons = {
  "stack config": { weft: "weft stack config shop", Compose: "docker-compose config" },
  [`service ls over SSH, ${roundTripMs} ms away`]: {
    "weft -H": 'weft -H "$WEFT_REMOTE" service ls',
    "weft --context": "weft --context remote service ls",
    Docker: `docker -H ${remote} service ls`,
  },
};

export function commands(rounds: number): Promise<ClusterScaleFigures> {
  return withHosts(1, async (take) => {
    const manager = take();
    await formCluster("encrypted", manager);
    return withSshd((sshd) =>
      withDockerd(sshd.netns.path, {}, async ({ socketPath }) => {
        const proxyArgs = [join(import.meta.dirname, "delay-proxy.ts"), proxyPort, 22, roundTripMs].map(
          String,
        );
        const proxy = await startServer(sshd.netns.path, process.execPath, proxyArgs, "listening");
        await using _stop = { [Symbol.asyncDispose]: () => proxy.stop() };
        const sh = shellOf(sshd, socketPath, `${remote}${manager.socketPath}`);
        await sh(`docker swarm init --advertise-addr 127.0.0.1
          weft context create remote --host "$WEFT_REMOTE"`);
        const rows: (readonly [string, string])[] = [];
        for (const [what, lines] of Object.entries(comparisons))
          for (const [name, text] of await compare(sh, lines, rounds * runsPerRound))
            rows.push([`${what}: ${name}`, text]);
        return Object.fromEntries(rows);
      }),
    );
  });
}

type Shell = (script: string) => Promise<string>;

/** Installs the peers and the example project, and returns a shell that runs in the project's directory. */
function shellOf({ netns, dir, env }: Sshd, dockerSocket: string, weftRemote: string): Shell {
  const install = (name: string, command: string) =>
    writeFileSync(join(dir, "bin", name), `#!/bin/sh\n${command} "$@"\n`, { mode: 0o755 });
  install("docker", `DOCKER_HOST=unix://${dockerSocket} exec ${newestDockerClient()}`);
  install("docker-compose", `exec ${dockerCompose()}`);
  const project = join(dir, "shop");
  cpSync(join(import.meta.dirname, "../examples/shop"), project, { recursive: true });
  appendFileSync(join(project, ".env"), "APP_IMAGE=app:1\n");
  writeFileSync(join(project, "db_password"), "secret");
  const variables = Object.entries({ ...env, WEFT_REMOTE: weftRemote }).map((entry) => entry.join("="));
  return (script) =>
    runProgram(netns.path, "env", ["-i", "-C", project, ...variables, "bash", "-ec", script]);
}

/** Runs the commands in turns, after one untimed run of each. */
async function compare(sh: Shell, lines: Readonly<Record<string, string>>, runs: number) {
  const results = Object.entries(lines).map(([name, line]) => ({
    name,
    line,
    wall: [] as number[],
    cpu: [] as number[],
  }));
  for (const { line } of results) await sh(line);
  for (let run = 0; run < runs; run++)
    for (const { line, wall, cpu } of results) {
      const times = await sh(`TIMEFORMAT="%R %U %S"; { time ${line} >/dev/null 2>&1; } 2>&1`);
      const [real = 0, user = 0, system = 0] = times.split(" ").map((seconds) => Number(seconds) * 1000);
      wall.push(real);
      cpu.push(user + system);
    }
  const peer = results.at(-1);
  const text = (own: readonly number[], peers: readonly number[] = []) =>
    `${quantile(own, 0.5).toFixed(0)} ms (${medianRatio(own, peers).toFixed(2)})`;
  return results.map(
    ({ name, wall, cpu }) => [name, `${text(wall, peer?.wall)}, CPU ${text(cpu, peer?.cpu)}`] as const,
  );
}
