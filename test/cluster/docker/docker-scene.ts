import assert from "node:assert/strict";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { until } from "../../e2e/until.ts";
import { type DockerRelease, versionOf } from "../../peers/docker-releases.ts";
import { addDocker, removeDocker, shell } from "../engines.ts";
import { type ClusterScene, clusterTests, outsideAddresses, type TestNode } from "../test-cluster.ts";

/** A lab whose first node has a Docker Engine. */
export interface DockerScene extends ClusterScene {
  readonly release: DockerRelease;
  /** The Engine's major version. */
  readonly major: number;
  /** Runs lines of shell on a node, by default on the first. Returns the output. Throws if a line fails. */
  sh(lines: string, node?: TestNode): Promise<string>;
  /** Creates a network by weft on the first node, and waits until Docker knows it. Returns weft's id. */
  createNetwork(name: string, ...options: readonly string[]): Promise<string>;
  /** Waits until the output of some lines matches, whether they fail or not. */
  eventually(lines: string, pattern: RegExp, node?: TestNode): Promise<void>;
}

/** Tests by their names. */
export type DockerTests = Readonly<Record<string, (scene: DockerScene) => Promise<void>>>;

/** Adds tests for one release of Docker. Each test gets a new Engine, and has to leave nothing that `weft drift` finds. */
export function runDockerTests(release: DockerRelease, tests: DockerTests, { joined = true } = {}): void {
  const clusterTest = clusterTests({ joined });
  const version = versionOf(release);
  for (const [name, work] of Object.entries(tests))
    clusterTest(`Docker ${version}: ${name}`, async (cluster) => {
      const { lab, nodes } = cluster;
      const [one] = nodes;
      await shell(lab, one, `echo nameserver ${outsideAddresses.ipv4} > /etc/resolv.conf`); // it refuses at once
      await addDocker(lab, one, release);
      try {
        await work(sceneOf(cluster, release, Number.parseInt(version, 10)));
        await until("weft has no drift", async () => (await one.client.drift()).length === 0);
      } finally {
        for (const node of nodes) {
          await node.end();
          await node.remove();
          if ((await node.client.engines()).some(({ Name }) => Name === "docker"))
            await removeDocker(lab, node);
        }
        assert.equal(await one.ok("ps", "--all", "--quiet"), "");
        for (const { Name, Driver } of await one.client.networks())
          if (Name !== "bridge" && ["bridge", "macvlan", "ipvlan"].includes(Driver))
            await one.ok("network", "rm", Name);
      }
    });
}

function sceneOf(cluster: ClusterScene, release: DockerRelease, major: number): DockerScene {
  const { lab, nodes } = cluster;
  const eventually = async (lines: string, pattern: RegExp, node = nodes[0]) => {
    let output = "";
    const matches = async () => {
      output = await shell(lab, node, `{ ${lines}; } 2>&1 || true`);
      return pattern.test(output);
    };
    await until(`${lines} prints ${pattern}`, matches, () => output);
  };
  return {
    ...cluster,
    release,
    major,
    sh: (lines, node = nodes[0]) => shell(lab, node, `set -e\n${lines}`),
    eventually,
    async createNetwork(name, ...options) {
      const id = await nodes[0].ok("network", "create", ...options, name);
      await eventually("docker network ls --filter driver=weft", new RegExp(` ${name} `));
      return id;
    },
  };
}

/** The command of a container that serves /etc, and of one that only waits. Both end at once on SIGTERM. */
export const serve = "--stop-signal KILL box httpd -f -h /etc";
export const wait = "--stop-signal KILL box sleep 100000";

const nameServerProgram = fileURLToPath(new URL("../../e2e/name-server-program.js", import.meta.url));

/** Starts a name server at all addresses of a node. It says that every name is 192.0.2.80. `node.end()` ends it. */
export async function startNameServer(node: TestNode): Promise<void> {
  const { stdout } = node.start(process.execPath, [nameServerProgram, "192.0.2.80"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(stdout ?? assert.fail(), "data", { signal: AbortSignal.timeout(60_000) });
}
