// Upgrades clusters from the packages of earlier releases, with real ssh, sshd, apt, systemd and etcd.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { weftVersion } from "../../src/core/index.ts";
import { dockerArchiveOf } from "../containers/images/crafted-image.ts";
import { DatabaseClient } from "../e2e/cluster/database/database-scenario.ts";
import type { Release } from "../e2e/cluster/previous-version.ts";
import { LabNetns } from "../e2e/cluster/test-cluster.ts";
import { httpGet, startLoad } from "../e2e/cluster/test-services.ts";
import { until } from "../e2e/until.ts";
import { busyboxImage } from "../support/peers/busybox-image.ts";
import { nginxImage, postgresImage } from "../support/peers/debian-images.ts";
import { loadUfw } from "../support/peers/firewalls.ts";
import { type Laptop, withLaptop } from "./laptop.ts";
import { previousPackages } from "./make-package.ts";

const upgrade = "weft node upgrade --all --package .";
const backup = `/var/lib/weft/backup-before-${weftVersion}`;

/** Creates a cluster of `release` that runs a web server on every node. Host c gets the tarball. */
async function createCluster(
  { run, dir, hosts }: Laptop,
  release: Release,
  joinOptions: string,
): Promise<void> {
  const packages = previousPackages(release);
  await run(`ln -s ${packages} old`);
  await run("weft node add root@a --init --wireguard=false --package old");
  await run(`weft node add admin@b ${joinOptions} --package old`);
  await run(`weft node add root@c ${joinOptions} --package old/*.tar.gz`);
  await busyboxImage(dir);
  for (const name of Object.keys(hosts)) await run(`ssh root@${name} weft image import - box < rootfs.tar`);
  await run("ssh root@a weft service create --name web --mode global -p 8080:80 box httpd -f -h /etc");
}

const onEach = ({ hosts }: Laptop, command: string) =>
  Object.values(hosts).map((host) => host.run(command).trim());
const webServers = (laptop: Laptop) => onEach(laptop, "busybox pidof httpd");
const daemons = (laptop: Laptop) => onEach(laptop, "systemctl show --property MainPID weft");

function untilCleanedUp(laptop: Laptop): Promise<void> {
  return until(
    "staged files are removed",
    () => onEach(laptop, "find /usr/lib -maxdepth 1 -name 'weft-*'").join("") === "",
  );
}

/** Runs the upgrade to its end, and checks that the cluster is encrypted and works, with no container restarted. */
async function finishUpgrade(
  t: TestContext,
  laptop: Laptop,
  servers: readonly string[],
  command = upgrade,
): Promise<string> {
  const startedAt = performance.now();
  const printed = await laptop.run(command);
  t.diagnostic(`the upgrade took ${Math.round((performance.now() - startedAt) / 1000)} s:\n${printed}`);
  assert.equal(
    await laptop.run("weft node ls --format '{{.Status}} {{.Version}}'"),
    `ready ${weftVersion}\n`.repeat(3),
  );
  assert.match(printed, /^The upgrade ends by encrypting .*^Traffic between nodes is encrypted\.$/ms);
  for (const links of onEach(laptop, "ls /sys/class/net")) assert.match(links, /weft-wg/);
  assert.deepEqual(webServers(laptop), servers);
  await untilCleanedUp(laptop);
  await laptop.run("busybox wget -qO- http://192.0.2.3:8080/hostname");
  await laptop.run("weft service create --name after box sleep 1000");
  return printed;
}

test("node upgrade resumes an interrupted upgrade of three managers from 1.0.0-rc.2", (t) =>
  withLaptop(async (laptop) => {
    const { run, start } = laptop;
    await createCluster(laptop, "1.0.0-rc.2", "--manager");
    const servers = webServers(laptop);

    const interrupted = start(`exec ${upgrade}`);
    const upgrading = () => interrupted.printed().match(/: upgrading/g)?.length;
    await until("the backup is taken", () => interrupted.printed().includes(backup), interrupted.printed);
    await until("the second manager is switching", () => upgrading() === 2, interrupted.printed);
    const backups = onEach(laptop, `stat --format '%a %i %y' ${backup}`);
    interrupted.child.kill("SIGINT");
    await interrupted.status;
    assert.ok(onEach(laptop, "weft --version || true").includes("weft version 1.0.0-rc.2"));

    // The first manager is waiting for the last. WEFT_HOST also makes weft derive the other hosts' addresses.
    const [, waiting] = /^(\w): upgrading/m.exec(interrupted.printed()) ?? [];
    const printed = await finishUpgrade(t, laptop, servers, `WEFT_HOST=ssh://root@${waiting} ${upgrade}`);
    assert.ok(printed.includes(backup), printed);
    assert.deepEqual(onEach(laptop, `stat --format '%a %i %y' ${backup}`), backups);
    assert.match(backups.join(), /^600 /);

    const before = daemons(laptop);
    assert.match(await run(upgrade), /^All nodes are ready/m);
    assert.deepEqual(daemons(laptop), before);
  }));

test("node upgrade finishes a manager that missed the migration, and the guide's steps go back", (t) =>
  withLaptop(async (laptop) => {
    const { run, hosts } = laptop;
    await createCluster(laptop, "1.0.0-rc.2", "--manager");
    const servers = webServers(laptop);
    hosts.c.run("systemctl stop weft");
    await run("weft node upgrade a b --package .");
    await until("the records are migrated", () => hosts.a.run("weft service ls || true").includes("web"));
    hosts.c.run("systemctl start weft");
    assert.match(await run("weft status", 1), /until weft is upgraded on c\./);
    await finishUpgrade(t, laptop, servers);

    onEach(laptop, "systemctl stop weft");
    for (const [name, file] of Object.entries({ a: "*.deb", b: "*.deb", c: "*.tar.gz" })) {
      await run(`tar -ch old/install.sh old/${file} | ssh root@${name} tar -x`);
      await run(`ssh root@${name} sh old/install.sh --reinstall --from old/${file}`, 1);
    }
    onEach(laptop, "systemctl stop weft && weft store restore /var/lib/weft/store/data.mdb.before-migration");
    const copy = "/var/lib/weft/etcd/before-migration.backup";
    const [first] = Object.entries(hosts).find(([, host]) => host.run(`ls ${copy} || true`).trim() === copy);
    hosts[first].run(`systemctl start weft && weft cluster restore ${copy}`);
    onEach(laptop, "systemctl start weft");
    const listed = (format: string) => hosts[first].run(`weft node ls --format '${format}'`);
    await until(
      "all nodes are ready",
      () => listed("{{.Status}} {{.Version}}") === "ready 1.0.0-rc.2\n".repeat(3),
    );
    for (const name of Object.keys(hosts)) hosts[first].run(`weft node promote ${name}`);
    assert.equal(listed("{{.Role}}"), "manager\n".repeat(3));
    assert.deepEqual(webServers(laptop), servers);
  }));

test("node upgrade checks every host before it upgrades a manager and two workers from 1.0.0-rc.1", (t) =>
  withLaptop(async (laptop) => {
    const { run, hosts } = laptop;
    await createCluster(laptop, "1.0.0-rc.1", "");
    const [servers, before] = [webServers(laptop), daemons(laptop)];

    assert.match(await run(`${upgrade} --ssh b=root@c`, 1), /^weft: node b: c is another host, named c\./m);
    assert.match(await run("weft node upgrade b --package .", 1), /managers must be upgraded before workers/);
    hosts.c.run(
      "fallocate --length $(($(df --output=avail -m /usr/lib | tail -n 1) - 200))M /var/lib/filler",
    );
    assert.match(
      await run(upgrade, 1),
      /^weft: node c: not enough disk space on .*\nweft: no node was changed/m,
    );
    hosts.c.run("rm /var/lib/filler");
    hosts.c.run("mv /var/lib/weft/store /var/lib/weft/intact && mkdir /var/lib/weft/store");
    hosts.c.run("echo damaged > /var/lib/weft/store/data.mdb");
    assert.match(await run(upgrade, 1), /^weft: node c: .*cannot use the data in \/var\/lib\/weft/m);
    hosts.c.run("rm -r /var/lib/weft/store && mv /var/lib/weft/intact /var/lib/weft/store");
    await untilCleanedUp(laptop);
    assert.deepEqual(daemons(laptop), before);

    await refusesToClosePorts(laptop);
    assert.deepEqual(daemons(laptop), before);

    // This keeps Debian packages from restarting their daemons.
    hosts.b.run("printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d");
    const printed = await finishUpgrade(t, laptop, servers, `${upgrade} --close-ports`);
    await run("busybox nc -w 1 192.0.2.2 8080 -e true", 1);
    assert.match(printed, /^a: up to date\n(.*\n)*b: upgrading/m);

    await asksForEachPasswordOnce(laptop);
  }));

for (const [release, joinOptions] of [
  ["1.0.0-rc.2", "--manager"],
  ["1.0.0-rc.1", ""],
] as const)
  test(`node upgrade from ${release} loses no row and fails no request`, (t) =>
    withLaptop(async (laptop) => {
      const { run, dir, hosts } = laptop;
      await createCluster(laptop, release, joinOptions);
      for (const [name, image] of [
        ["postgres", postgresImage()],
        ["nginx", nginxImage({ body: "site" })],
      ]) {
        writeFileSync(join(dir, "image.tar"), dockerArchiveOf(`localhost/${name}`, image));
        for (const host of Object.keys(hosts)) await run(`ssh root@${host} weft image load < image.tar`);
      }
      const on = (host: string) => ({ placement: { constraints: [`node.hostname==${host}`] } });
      const services = {
        site: { image: "localhost/nginx", ports: ["8081:80"], deploy: on("b") },
        db: {
          image: "localhost/postgres",
          environment: { POSTGRES_PASSWORD: "secret" },
          ports: ["5432:5432"],
          volumes: ["data:/var/lib/postgresql/data"],
          deploy: on("c"),
        },
      };
      writeFileSync(join(dir, "app.yaml"), JSON.stringify({ services, volumes: { data: {} } }));
      await run("ssh root@a weft stack deploy --resolve-image never -c - app < app.yaml");

      const outside = new LabNetns(laptop.netns);
      const database = new DatabaseClient({ outside, nodes: [{ ipv4: "192.0.2.1" }] });
      await until("the database is up", async () => (await database.sql("select 1").catch(String)) === "1");
      await database.sql("create table commits (n int)");
      const urls = [1, 2, 3].map((host) => `http://192.0.2.${host}:8081/`);
      for (const url of urls)
        await until(`${url} responds`, async () => (await httpGet(outside, url)) === "site");
      database.start();
      const load = startLoad(outside, urls, { perSecond: 20 });
      try {
        await finishUpgrade(t, laptop, webServers(laptop));
        await database.verify("the upgrade");
      } finally {
        await Promise.all([database.stop(), load.stop()]);
      }
      const { responses, failures } = await load.result();
      t.diagnostic(`${responses.site} requests and ${database.committed.length} commits`);
      assert.deepEqual([failures, [...database.errors], Object.keys(responses)], [[], [], ["site"]]);
    }));

/** Leaves host b with a firewall that closes the published port. */
async function refusesToClosePorts({ run, netnsOf }: Laptop): Promise<void> {
  const b = netnsOf("b");
  b.exec("nft", "table inet own { chain in { type filter hook input priority 0; tcp dport 23 drop; }; }");
  assert.match(
    await run(`${upgrade} < /dev/null`, 1),
    /^b: .* check that they allow 8080\/tcp\.\n.*--close-ports/m,
  );
  b.exec("nft", "delete table inet own");

  await loadUfw(b.path, { tcpPorts: [22, 2377] });
  b.exec("iptables", ..."-A ufw-user-input -s 192.0.2.0/28 -j ACCEPT".split(" "));
  const refusal = /would close 8080\/tcp to clients .* run `ufw allow 8080\/tcp`/;
  assert.match(await run(upgrade, 1), refusal);
  await run("tar -c install.sh *.deb | ssh root@b tar -x");
  assert.match(await run("ssh root@b 'sh install.sh --yes --from *.deb'", 1), refusal);
  assert.match(await run("ssh root@b 'dpkg --install *.deb'", 1), refusal);
  assert.equal(await run("ssh root@b weft --version"), "weft version 1.0.0-rc.1\n");
  await run("busybox wget -qO- http://192.0.2.2:8080/hostname");
}

/** Hosts connect concurrently, so their prompts must take turns. */
async function asksForEachPasswordOnce({ start, hosts: { b, c } }: Laptop): Promise<void> {
  for (const host of [b, c]) host.run("echo admin:secret | chpasswd && rm /home/admin/.ssh/authorized_keys");
  const { child, printed, status } = start(`script -qec '${upgrade} --ssh c=admin@c' /dev/null`);
  const prompts = () => printed().match(/password:/g)?.length;
  for (const count of [1, 2]) {
    await until(`ssh has prompted ${count} times`, () => prompts() === count, printed);
    child.stdin?.write("secret\n");
  }
  assert.deepEqual([await status, prompts()], [0, 2], printed());
}
