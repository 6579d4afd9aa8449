// Lookups through glibc and musl while the daemon stops, crashes and starts again.
import assert from "node:assert/strict";
import { join } from "node:path";
import { installLibcClients, libcClient, libcs, readAttempts } from "../../support/libc-client.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { startNameServer } from "./docker/docker-fixture.ts";
import { addDocker, addPodman, removeDocker, shell } from "./engines.ts";
import { clusterTests } from "./test-cluster.ts";
import { settled, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

/** How each kind of container starts. With NET_ADMIN, queries reach the resolver through NAT. weft sets the DNS option for tasks. */
const kinds = [
  { kind: "weft", cli: "weft", args: "--rootfs /var/lib/rootfs" },
  { kind: "nat", cli: "weft", args: "--cap-add NET_ADMIN --rootfs /var/lib/rootfs" },
  { kind: "docker", cli: "docker", args: "--dns-option attempts:4 box" },
  { kind: "podman", cli: "podman", args: "--dns-option attempts:4 box" },
];

clusterTest("no lookup fails while the daemon restarts or crashes", async ({ lab, nodes }) => {
  const [manager, worker, other] = nodes;
  const sh = (script: string) => shell(lab, worker, `set -e\n${script}`);
  await installLibcClients(join(lab.dir, "nodes", worker.name, "rootfs"));
  await startNameServer(other);
  await sh(`echo nameserver ${other.ipv4} > /etc/resolv.conf`);
  await manager.ok("network", "create", "-d", "overlay", "app");
  await manager.ok("service", "create", "--name", "web", "--network", "app", ...webServer);
  const [task] = await settled(manager, "web");
  const db = await other.run("db", "--network", "app");
  await addDocker(lab, worker);
  await addPodman(lab, worker);
  await until("Docker has the network", async () => / app /.test(await sh("docker network ls")));
  await worker.run("first", "--network", "app"); // so that the node knows the network's names

  // The upstream server resolves every name, so a query that skips weft gets the wrong address.
  const expected = [`db ${db.address("ipv4")}`, `http://web/ ${task?.Name}`, "www.example.com 192.0.2.80"];
  const targets = expected.map((line) => line.replace(/ .*/, ""));
  const clients = kinds.flatMap((one) =>
    libcs.map((libc) => ({ ...one, libc, name: `${one.kind}-${libc}` })),
  );
  try {
    for (const { cli, args, libc, name } of clients) {
      const command = libcClient(libc, targets, { intervalMs: 200 }).join(" ");
      await sh(`${cli} run -d --name ${name} --network app ${args} ${command}`);
    }
    const attempts = async () => readAttempts(await worker.ok("logs", "weft-glibc")).count;
    for (const stop of ["kill", "weft down", "kill", "weft down"]) {
      const pid = (await worker.client.info()).Pid;
      const down = stop === "kill" ? `kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.01; done` : stop;
      // musl tolerates an outage of 3.75 s, so don't let other tests slow the restart down.
      await sh(`${down}; sleep 2; nice -n -15 weft up`);
      // Don't let a retransmission run into the next outage.
      const before = await attempts();
      await until("the delayed lookups are done", async () => (await attempts()) > before + 150);
    }

    const outcomes = [];
    for (const { cli, name } of clients) {
      const { count, results, failures, slowestMs } = readAttempts(
        await sh(`${cli} stop ${name}; ${cli} logs ${name}`),
      );
      console.log(`${name}: ${count} attempts, slowest ${slowestMs} ms, failed: ${JSON.stringify(failures)}`);
      outcomes.push({ name, results: Object.keys(results).sort(), failures });
    }
    assert.deepEqual(
      outcomes,
      clients.map(({ name }) => ({ name, results: expected, failures: {} })),
    );
  } finally {
    for (const { cli, name } of clients) await sh(`${cli} rm --force ${name} || true`);
    await removeDocker(lab, worker);
    await worker.ok("engine", "rm", "podman");
    await other.end();
  }
});
