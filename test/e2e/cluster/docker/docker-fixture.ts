import assert from "node:assert/strict";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { type DockerRelease, versionOf } from "../../../support/peers/docker-releases.ts";
import { until } from "../../until.ts";
import { addDocker, removeDocker, shell } from "../engines.ts";
import { type ClusterFixture, clusterTests, outsideAddresses, type TestNode } from "../test-cluster.ts";

/** A lab with Docker Engine on its first node. */
export interface DockerFixture extends ClusterFixture {
  readonly release: DockerRelease;
  /** Docker Engine's major version. */
  readonly major: number;
  /** Runs a shell script on a node (default: the first) and returns its output. Throws on failure. */
  sh(script: string, node?: TestNode): Promise<string>;
  /** Creates a weft network on the first node and waits until Docker lists it. Returns its weft ID. */
  createNetwork(name: string, ...options: readonly string[]): Promise<string>;
  /** Reruns a script until its output matches `pattern`, ignoring the exit code. */
  eventually(script: string, pattern: RegExp, node?: TestNode): Promise<void>;
}

/** Test functions, keyed by title. */
export type DockerTests = Readonly<Record<string, (fixture: DockerFixture) => Promise<void>>>;

/** Registers tests for one Docker release. Each starts a fresh dockerd and ends with a drift check. */
export function runDockerTests(release: DockerRelease, tests: DockerTests, { joined = true } = {}): void {
  const clusterTest = clusterTests({ joined });
  const version = versionOf(release);
  for (const [name, work] of Object.entries(tests))
    clusterTest(`Docker ${version}: ${name}`, async (cluster) => {
      const { lab, nodes } = cluster;
      const [one] = nodes;
      await shell(lab, one, `echo nameserver ${outsideAddresses.ipv4} > /etc/resolv.conf`); // queries fail fast
      await addDocker(lab, one, release);
      try {
        await work(fixtureOf(cluster, release, Number.parseInt(version, 10)));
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

function fixtureOf(cluster: ClusterFixture, release: DockerRelease, major: number): DockerFixture {
  const { lab, nodes } = cluster;
  const eventually = async (script: string, pattern: RegExp, node = nodes[0]) => {
    let output = "";
    const matches = async () => {
      output = await shell(lab, node, `{ ${script}; } 2>&1 || true`);
      return pattern.test(output);
    };
    await until(`${script} prints ${pattern}`, matches, () => output);
  };
  return {
    ...cluster,
    release,
    major,
    sh: (script, node = nodes[0]) => shell(lab, node, `set -e\n${script}`),
    eventually,
    async createNetwork(name, ...options) {
      const id = await nodes[0].ok("network", "create", ...options, name);
      await eventually("docker network ls --filter driver=weft", new RegExp(` ${name} `));
      return id;
    },
  };
}

/** `docker run` arguments: `serve` serves /etc over HTTP and `wait` idles. Both stop instantly. */
export const serve = "--stop-signal KILL box httpd -f -h /etc";
export const wait = "--stop-signal KILL box sleep 100000";

const nameServerProgram = fileURLToPath(new URL("../../name-server-program.ts", import.meta.url));

/** Starts a DNS server on a node that resolves every name to 192.0.2.80. `node.end()` stops it. */
export async function startNameServer(node: TestNode): Promise<void> {
  const { stdout } = node.start(process.execPath, [nameServerProgram, "192.0.2.80"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(stdout ?? assert.fail(), "data", { signal: AbortSignal.timeout(60_000) });
}
