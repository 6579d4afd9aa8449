// Runs Debian's keepalived and Avahi in containers on an overlay network with the `lan` option.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { needsKernel } from "../../support/needs-kernel.ts";
import { makeDebianRoot } from "../../support/peers/debian-root.ts";
import { findProgram } from "../../support/peers/programs.ts";
import { families } from "../attack.ts";
import { until } from "../until.ts";
import {
  type ClusterFixture,
  clusterTests,
  type LabNetns,
  type TestContainer,
  type TestNode,
} from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

const floating = { ipv4: "10.20.0.250", ipv6: "fd20::250" } as const;

/**
 * Uses keepalived's default timers: it advertises once per second and fails over after three missed
 * advertisements.
 */
const vrrp = (name: string, address: string) => `vrrp_instance ${name} {
  interface eth0
  virtual_router_id 51
  priority $PRIORITY
  virtual_ipaddress {
    ${address}
  }
}
`;
const keepalived = (priority: number) =>
  `$PRIORITY=${priority}\n${vrrp("four", `${floating.ipv4}/24`)}${vrrp("six", `${floating.ipv6}/64`)}`;

const files = {
  "etc/passwd": "root:x:0:0::/:/bin/sh\navahi:x:100:100::/:/bin/false\n",
  "etc/group": "root:x:0:\navahi:x:100:\nnetdev:x:101:\n",
  "etc/first.conf": keepalived(200),
  "etc/second.conf": keepalived(100),
  "etc/bus.conf": `<busconfig><listen>unix:path=/run/bus</listen><policy context="default">
    <allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>`,
  "run/.keep": "",
  "tmp/.keep": "",
};

/** Creates the `ha` network and installs the Debian rootfs on each node. */
async function prepare({ lab, nodes }: ClusterFixture): Promise<void> {
  const rootOf = ({ name }: TestNode) => join(lab.dir, "nodes", name, "debian");
  const [one, ...others] = nodes;
  if (!existsSync(rootOf(one))) {
    makeDebianRoot(rootOf(one), ["keepalived", "libperl5.36", "avahi-daemon", "avahi-utils"], files);
    copyFileSync(findProgram("busybox"), join(rootOf(one), "bin/busybox"));
    for (const node of others) execFileSync("cp", ["-al", rootOf(one), rootOf(node)]);
  }
  const subnets = ["--subnet", "10.20.0.0/24", "--ipv6", "--subnet", "fd20::/64"];
  const reserved = families.flatMap((family) => ["--aux-address", `${family}=${floating[family]}`]);
  await one.ok("network", "create", "-d", "overlay", "-o", "lan", ...subnets, ...reserved, "ha");
}

async function runDebian(
  node: TestNode,
  name: string,
  options: readonly string[],
  line: string,
): Promise<TestContainer> {
  await node.ok(
    "run",
    "-d",
    "--name",
    name,
    "--hostname",
    name,
    "--network",
    "ha",
    ...options,
    "--rootfs",
    "/var/lib/debian",
    "busybox",
    "sh",
    "-c",
    line,
  );
  return node.container(name);
}

/** Whether an address replies to a single ping within 0.2 s. */
function canPing(from: LabNetns, address: string): Promise<boolean> {
  return from.exec("timeout", "0.2", findProgram("busybox"), "ping", "-c", "1", address).then(
    () => true,
    () => false, // a timeout is not an error
  );
}

async function untilReached(from: LabNetns, addresses: readonly string[]): Promise<void> {
  await Promise.all(addresses.map((address) => until(`${address} responds`, () => canPing(from, address))));
}

clusterTest(
  "keepalived elects one master and fails over when the master's node is partitioned",
  async (fixture) => {
    const { lab, nodes } = fixture;
    const [one, two, three] = nodes;
    await prepare(fixture);
    const start = (node: TestNode, name: string) =>
      runDebian(
        node,
        name,
        ["--cap-add", "NET_ADMIN"],
        `exec keepalived --dont-fork --log-console --vrrp -f /etc/${name}.conf`,
      );
    const addresses = Object.values(floating);
    const floatingOn = async (container: TestContainer) => {
      const listed = await container.exec("ip", "-brief", "address");
      return addresses.filter((address) => listed.includes(`${address}/`));
    };
    const client = await one.run("client", "--network", "ha");
    const first = await start(three, "first");
    const second = await start(two, "second");
    const untilFirstIsMaster = () =>
      until(
        "only the first instance is master",
        async () => (await floatingOn(first)).length === 2 && (await floatingOn(second)).length === 0,
      );
    await untilFirstIsMaster();
    await untilReached(client, addresses);

    await lab.ok("cut", one.name, three.name);
    const cut = performance.now();
    await lab.ok("cut", two.name, three.name);
    try {
      await untilReached(client, addresses);
      console.log(
        `both floating addresses answered again ${Math.round(performance.now() - cut)} ms after the cut`,
      );
      assert.deepEqual(await floatingOn(second), addresses);
      await untilReached(one, addresses);
    } finally {
      await lab.ok("heal");
    }
    await untilFirstIsMaster();
    await untilReached(client, addresses);
  },
);

clusterTest("Avahi discovers a service on another node", async (fixture) => {
  const [one, two] = fixture.nodes;
  await prepare(fixture);
  const start = (node: TestNode, name: string, then: string) =>
    runDebian(
      node,
      name,
      ["-e", "DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/bus"],
      `dbus-daemon --config-file /etc/bus.conf --fork && avahi-daemon --no-drop-root --no-chroot --no-rlimits --daemonize && exec ${then}`,
    );
  const printer = await start(one, "printer", "avahi-publish --service office _ipp._tcp 631");
  await start(two, "laptop", "avahi-browse --resolve --parsable _ipp._tcp");
  let found = "";
  for (const family of ["IPv4", "IPv6"])
    await until(
      `the service is discovered over ${family}`,
      async () => {
        found = await two.ok("logs", "laptop");
        const [, address] =
          new RegExp(`^=;eth0;${family};office;.*;printer\\.local;(.*);631;`, "m").exec(found) ?? [];
        return families.some((one) => printer.address(one) === address);
      },
      () => found,
    );
});

clusterTest("the routing mesh works from a node that has no containers on the network", async (fixture) => {
  const [one, , three] = fixture.nodes;
  await prepare(fixture);
  const server = ["--rootfs", "/var/lib/rootfs", "httpd", "-f", "-h", "/etc"];
  await one.ok(
    "service",
    "create",
    "--name",
    "web",
    "--network",
    "ha",
    "-p",
    "8080:80",
    "--constraint",
    `node.hostname==${one.name}`,
    ...server,
  );
  const [task] = Object.values((await one.client.network("ha")).Containers);
  assert.ok(task !== undefined);
  for (const [from, address] of [
    [fixture.outside, three.ipv4],
    [three, "127.0.0.1"],
  ] as const)
    await until(
      `${address} serves`,
      () =>
        from.exec("curl", "-s", "-m", "1", `http://${address}:8080/passwd`).then(
          (text) => text.startsWith("root"),
          () => false,
        ), // until() retries
    );
  await untilReached(
    three,
    [task.IPv4Address, task.IPv6Address].map((address) => address.replace(/\/.*/, "")),
  );
});

/** Sends broadcasts as fast as possible for 60 s, or until killed. */
const floodProgram = `const socket = require("node:dgram").createSocket("udp4");
const data = Buffer.alloc(1300);
const send = () => socket.send(data, () => setImmediate(send));
socket.bind(() => {
  socket.setBroadcast(true);
  socket.connect(9, "10.20.0.255", () => { for (let i = 0; i < 100; i++) send(); });
});
setTimeout(process.exit, 60_000);`;
/**
 * At the flood rate limit, this many frames take about 14 s. That is long enough for a node to be marked down
 * if the flood starves it.
 */
const floodedFrames = 15_000;

clusterTest(
  "a broadcast flood does not starve control plane traffic or other containers",
  async (fixture) => {
    const { nodes } = fixture;
    const [one, two, three] = nodes;
    await prepare(fixture);
    const [far, loud, calm] = [
      await one.run("far", "--network", "ha"),
      await two.run("loud", "--network", "ha"),
      await two.run("calm", "--network", "ha"),
    ];
    await three.run("third", "--network", "ha");
    const health = async () => ({
      states: (await one.client.nodes()).map(({ Status }) => Status),
      alive: await Promise.all(
        nodes.map(async ({ client }) => {
          const { Endpoints = [] } = await client.network("ha", { verbose: true });
          return new Set(Endpoints.filter(({ NodeAlive }) => NodeAlive).map(({ Node }) => Node)).size;
        }),
      ),
    });
    const healthy = { states: ["ready", "ready", "ready"], alive: [3, 3, 3] };
    await until("all nodes are healthy", async () => isDeepStrictEqual(await health(), healthy));

    loud.start(process.execPath, ["-e", floodProgram], { stdio: "inherit" });
    const arrived = async () =>
      Number(/eth0:\s*\d+\s+(\d+)/.exec(await far.exec("cat", "/proc/net/dev"))?.[1]);
    await until("enough flood frames have arrived", async () => {
      assert.deepEqual(await health(), healthy);
      return (await arrived()) > floodedFrames;
    });
    // These containers have not communicated yet, so they need an ARP broadcast and an NDP multicast.
    await untilReached(
      calm,
      families.map((family) => far.address(family)),
    );
    const { stdout } = await two.weft("doctor");
    assert.deepEqual(stdout.match(/(?<=\d )frames from \S+/g), ["frames from loud"]);
  },
);

clusterTest(
  "overlay networks keep working after a node moves its address to a LAN bridge",
  async ({ nodes: [one, , three] }) => {
    await one.ok("network", "create", "-d", "overlay", "app");
    const [here, there] = [
      await one.run("here", "--network", "app"),
      await three.run("there", "--network", "app"),
    ];
    const move = [
      "link add br-lan up type bridge",
      "link set eth0 master br-lan",
      `addr del ${three.ipv4}/24 dev eth0`,
      `addr add ${three.ipv4}/24 dev br-lan`,
    ];
    for (const command of move) await three.exec("ip", ...command.split(" "));
    await three.ok(
      "network",
      "create",
      "--subnet",
      "198.18.0.0/24",
      "--gateway",
      three.ipv4,
      "-o",
      "com.docker.network.bridge.name=br-lan",
      "wire",
    );
    const ping = () => here.exec("busybox", "ping", "-c1", "-W1", there.address("ipv4"));
    await until("the tunnel carries packets", () =>
      ping().then(
        () => true,
        () => false,
      ),
    );
  },
);
