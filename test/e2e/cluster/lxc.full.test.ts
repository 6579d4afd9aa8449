import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { archiveOf, busyboxLayer, imageOf } from "../../containers/images/crafted-image.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { type LxcHost, startLxcHost } from "../../support/peers/lxc.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { until } from "../until.ts";

/** The top layer deletes a file and replaces a directory, which overlayfs records differently in a user namespace. */
const image = imageOf([
  [...busyboxLayer(), ...["data/", "data/deleted", "data/dir/", "data/dir/old"].map((name) => ({ name }))],
  ["data/", "data/.wh.deleted", "data/dir/", "data/dir/.wh..wh..opq", "data/dir/new"].map((name) => ({
    name,
  })),
]);
const server = "app httpd -f -h /etc";

test("runs in unprivileged LXC containers", (context) =>
  withNetns(1, async ([lan]) => {
    lan.exec("ip", "link", "add", "lan", "up", "type", "bridge");
    lan.exec("ip", "address", "add", "192.0.2.254/24", "dev", "lan");
    await withWeftInLxc(lan, 1, async (one) => {
      await testContainers(context, lan, one);
      await withWeftInLxc(lan, 2, (two) => testCluster(context, lan, one, two));
    });
  }));

async function withWeftInLxc(lan: TestNetns, number: number, work: (host: LxcHost) => Promise<void>) {
  const host = await startLxcHost(lan, number);
  try {
    writeFileSync(join(host.rootfs, "app.tar"), archiveOf(image));
    await host.run(`weft up; weft image load -i /app.tar; weft image tag ${image.id} app`);
    await work(host);
    await host.run("weft drift");
  } finally {
    await host.close();
  }
}

async function hostnameAt(lan: TestNetns, address: string): Promise<string> {
  return (await runProgram(lan.path, "curl", ["-sS", "-m5", "--noproxy", "*", `${address}/hostname`])).trim();
}

async function testContainers(context: TestContext, lan: TestNetns, host: LxcHost) {
  await context.test("applies deletions in image layers", async () => {
    assert.equal(await host.run("weft run --rm app busybox find /data -type f"), "/data/dir/new");
  });
  await context.test("resolves container names and publishes ports", async () => {
    await host.run("weft network create --ipv6 front");
    await host.run(
      `weft run -d --name web --hostname web --network front -p 8000:80 -m 64m -v data:/data ${server}`,
    );
    assert.equal(await host.run("weft run --rm --network front app wget -qO- web/hostname"), "web");
    assert.equal(await hostnameAt(lan, "192.0.2.1:8000"), "web");
    assert.equal(await host.run("weft exec web cat /proc/sys/net/ipv4/ping_group_range"), "0\t65535");
  });
  await context.test("runs containers with extra privileges", async () => {
    for (const option of ["--cap-add NET_ADMIN", "--privileged"])
      await host.run(`weft run --rm ${option} app busybox ip address add 10.9.9.9/32 dev lo`);
  });
  await context.test("hides weft's data from a copy of the host's root", async () => {
    assert.equal(await host.run("weft run --rm --rootfs / ls /var/lib/weft"), "");
  });
}

async function testCluster(context: TestContext, lan: TestNetns, one: LxcHost, two: LxcHost) {
  await one.run("weft cluster init");
  await two.run(`weft cluster join --token ${await one.run("weft cluster join-token -q worker")} 192.0.2.1`);
  await one.run("weft network create -d overlay --attachable --ipv6 back");
  const placement = "--network back --constraint node.hostname==lxc2";
  await one.run(`weft service create --name api --hostname task ${placement} -p 8080:80 ${server}`);
  await context.test("reaches a task on another node through the routing mesh", async () => {
    await until(
      "the port is open",
      async () => (await hostnameAt(lan, "192.0.2.1:8080").catch(String)) === "task",
    );
  });
  await context.test("reaches a task on another node through its VIP", async () => {
    assert.equal(await one.run("weft run --rm --network back app wget -qO- api/hostname"), "task");
  });
  await context.test("serves IPv6 mesh clients from a task that disabled IPv6", async () => {
    lan.exec("ip", "address", "add", "2001:db8::fe/64", "dev", "lan", "nodad");
    await one.run("ip address add 2001:db8::1/64 dev eth0 nodad");
    const options = `--hostname four --sysctl net.ipv6.conf.all.disable_ipv6=1 ${placement}`;
    await one.run(`weft service create --name four ${options} -p 8081:80 ${server}`);
    await until(
      "the port is open",
      async () => (await hostnameAt(lan, "[2001:db8::1]:8081").catch(String)) === "four",
    );
  });
}
