import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import type { Finding } from "../../../src/api/index.ts";
import { linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { joinToHost, outsideAddresses, setSysctl } from "../uplink.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const nameServer = fileURLToPath(new URL("../name-server-program.ts", import.meta.url));

/** Returns the warnings and problems from `weft doctor`, asserting that each comes with advice. */
async function problems(daemon: TestDaemon): Promise<readonly string[]> {
  const { status, stdout } = await daemon.weft("doctor", "--format", "json");
  const findings: readonly Finding[] = JSON.parse(stdout); // schema: docs/reference/openapi.json
  for (const { Level, Advice } of findings) assert.ok(Level === "ok" || Advice !== "");
  assert.equal(status, findings.some(({ Level }) => Level === "problem") ? 1 : 0);
  return findings
    .filter(({ Level }) => Level === "warning" || Level === "problem")
    .filter(({ Code }) => Code !== "disk") // depends on the test machine
    .map(({ Check, Found }) => `${Check}: ${Found}`);
}

const defaultRoute = ["default", "via", outsideAddresses.ipv4];

async function prepare(daemon: TestDaemon): Promise<void> {
  await joinToHost(daemon);
  daemon.netns.exec("ip", "route", "add", ...defaultRoute);
  setSysctl(daemon.netns, "net/ipv6/conf/up0/keep_addr_on_down", "1");
  const program = daemon.outside.start(process.execPath, [nameServer], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  if (program.stdout !== null) await once(program.stdout, "data");
}

test("doctor passes on a healthy host and diagnoses lost outbound connectivity", () =>
  withDaemon(
    async (daemon) => {
      const { netns, outside } = daemon;
      const config = join(daemon.dir, "daemon.json");
      writeFileSync(config, JSON.stringify({ dns: [outsideAddresses.ipv4] }));
      await daemon.start("--config", config);
      await daemon.ok("network", "create", "front");
      await daemon.ok(..."run -d --name web --network front --rootfs / busybox sleep 1000000".split(" "));
      assert.deepEqual(await problems(daemon), []);

      setSysctl(netns, "net/ipv4/conf/up0/forwarding", "0");
      assert.match((await problems(daemon)).join(), /^forwarding: up0: off/);
      setSysctl(netns, "net/ipv4/conf/up0/forwarding", "1");

      const name = linksIn(netns).find((link) => link.startsWith("veth")) ?? "";
      netns.exec("ip", "route", "replace", "default", "dev", name);
      assert.match(
        (await problems(daemon)).join(),
        new RegExp(`^default route: IPv4: another process added a default route on weft interface ${name},`),
      );
      netns.exec("ip", "route", "replace", ...defaultRoute);

      outside.exec("ip", "link", "set", "wire0", "down");
      const [noCarrier] = await problems(daemon);
      assert.match(noCarrier ?? "", /^default route: IPv4: up0 has no carrier/);
      outside.exec("ip", "link", "set", "wire0", "up");

      netns.exec("ip", "link", "set", "up0", "down");
      const [down, names] = await problems(daemon);
      assert.equal(down, "default route: no route to the internet, and up0 is down");
      assert.match(names ?? "", /^upstream DNS: no response from 192\.0\.2\.2/);
      netns.exec("ip", "link", "set", "up0", "up");
      netns.exec("ip", "route", "add", ...defaultRoute);
    },
    { started: false, prepare },
  ));

test("doctor suggests working fixes for a missing route and a conflicting VPN routing rule", () =>
  withDaemon(async (daemon) => {
    const run = (command: string) => daemon.netns.exec("ip", ...command.split(" ").slice(1));
    const routeProblems = async () => (await problems(daemon)).filter((one) => one.startsWith("route to"));
    run("ip link add tun0 up type bridge");
    run("ip route add 10.7.9.0/24 dev tun0 table 7");
    const { stderr } = await daemon.weft(
      "network",
      "create",
      "--subnet",
      "10.7.0.0/16",
      "-o",
      "com.docker.network.bridge.name=front",
      "front",
    );
    assert.match(
      stderr,
      /warning: network front: the subnet conflicts with the route to 10\.7\.9\.0\/24 via tun0/,
    );
    await daemon.ok("run", "-d", "--network", "front", "--rootfs", "/", "sleep", "1000");
    assert.deepEqual(await routeProblems(), []);
    run("ip route del 10.7.0.0/16");
    assert.match((await routeProblems()).join(), /^route to front: the host /);
    run("ip -4 route add 10.7.0.0/16 dev front");
    run("ip route add default dev tun0 table 52");
    run("ip rule add priority 5270 lookup 52");
    assert.match((await routeProblems()).join(), /routes traffic for 10\.7\.0\.2 via tun0/);
    run("ip -4 rule add to 10.7.0.0/16 lookup main priority 100");
    assert.deepEqual(await routeProblems(), []);
    for (const undo of ["ip rule del priority 100", "ip rule del priority 5270", "ip link del tun0"])
      run(undo);
  }));

test("the daemon postpones creating the default bridge until a subnet is free", () =>
  withDaemon(
    async (daemon) => {
      const ip = (command: string) => daemon.netns.exec("ip", ...command.split(" "));
      ip("link add lan0 up type bridge");
      ip("address add 172.16.0.1/12 dev lan0");
      ip("address add 192.168.0.1/16 dev lan0");
      await daemon.start();
      assert.match(
        (await problems(daemon)).join(),
        /network bridge: .* \(the host already uses 172\.16\.0\.0\/12/,
      );
      await daemon.ok("network", "create", "--subnet", "10.7.0.0/24", "front");
      ip("route add 172.16.0.0/12 dev lan0 metric 5");
      ip("address del 172.16.0.1/12 dev lan0");
      await until("the default bridge exists", () => linksIn(daemon.netns).includes("weft0"));
      ip("link del lan0");
    },
    { started: false },
  ));

test("the daemon starts with a warning if the default bridge's subnet is in use", () =>
  withDaemon(
    async (daemon) => {
      const ip = (command: string) => daemon.netns.exec("ip", ...command.split(" "));
      ip("link add lan0 up type bridge");
      ip("route add 10.9.0.0/24 dev lan0");
      const config = join(daemon.dir, "weft.json");
      writeFileSync(config, JSON.stringify({ bip: "10.9.0.1/24" }));
      assert.match(
        (await daemon.start("--config", config)).join(),
        /without the default bridge network for now: .* Set "bip" or "bip6" to another subnet in the daemon configuration/,
      );
      assert.match(
        (await problems(daemon)).join(),
        /network bridge: .* overlaps with 10\.9\.0\.0\/24 on host interface lan0/,
      );
      ip("link del lan0");
      await until("the default bridge exists", () => linksIn(daemon.netns).includes("weft0"));
    },
    { started: false },
  ));
