import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const option = "com.docker.network.bridge.parent";

/** Creates the parent interface: a veth whose external peer has fixed MAC and IP addresses. */
function addParent({ netns, outside }: TestDaemon): void {
  const far = ["name", "eth0", "address", "02:00:00:00:57:50", "netns", outside.path];
  netns.exec("ip", "link", "add", "eth2", "type", "veth", "peer", ...far);
  outside.exec("ip", "address", "add", "192.168.57.50/24", "dev", "eth0");
  outside.exec("ip", "link", "set", "eth0", "up");
}

const create = [
  ...["network", "create", "--subnet", "192.168.57.0/24", "--ip-range", "192.168.57.32/28"],
  ...["--gateway", "192.168.57.11", "--aux-address", "DefaultGatewayIPv4=192.168.57.1"],
  ...["-o", "com.docker.network.bridge.name=brnet", "-o", `${option}=eth2`, "lan"],
];

function masterOf({ netns }: TestDaemon): string | undefined {
  const [link] = JSON.parse(netns.exec("ip", "-json", "link", "show", "eth2")) as { master?: string }[]; // ip -json
  return link?.master;
}

const reaches = async (daemon: TestDaemon) =>
  (await daemon.weft("exec", "c1", "busybox", "ping", "-c", "1", "-W", "5", "192.168.57.50")).status === 0;

suite("bridge network with a parent interface", () => {
  test("keeps a host NIC attached to a network's bridge until the network is removed", () =>
    withDaemon(async (daemon) => {
      addParent(daemon);
      const plan = await daemon.ok("plan", ...create);
      assert.match(plan, /port.*eth2/);
      assert.equal(masterOf(daemon), undefined);

      await daemon.ok(...create);
      assert.equal(masterOf(daemon), "brnet");
      const [shown] = JSON.parse(await daemon.ok("network", "inspect", "-v", "lan")) as Record<
        string,
        unknown
      >[]; // CLI JSON output
      assert.deepEqual(shown?.Parent, { Interface: "eth2", Origin: "adopted", MTU: 1500 });
      assert.equal(shown?.Interface, "brnet");
      await daemon.ok(..."run -d --name c1 --network lan --rootfs / busybox sleep 1000".split(" "));
      assert.ok(await reaches(daemon));

      for (const signal of ["SIGTERM", "SIGKILL"] as const) {
        await daemon.kill(signal);
        assert.equal(masterOf(daemon), "brnet");
        await daemon.start();
        assert.deepEqual(await daemon.client.drift(), []);
      }

      daemon.netns.exec("ip", "link", "set", "eth2", "nomaster");
      await until("the parent is reattached to the bridge", () => masterOf(daemon) === "brnet");
      daemon.netns.exec("ip", "link", "delete", "eth2");
      addParent(daemon);
      await until("the recreated parent is attached to the bridge", () => masterOf(daemon) === "brnet");
      await until("everything is repaired", async () => (await daemon.client.drift()).length === 0);
      await until("the external host is reachable again", () => reaches(daemon));

      await daemon.ok("rm", "-f", "c1");
      await daemon.ok("network", "rm", "lan");
      assert.equal(masterOf(daemon), undefined);
      const other = await daemon.weft("network", "create", "-o", `${option}=lo`, "wrong");
      assert.match(other.stderr, /loopback interface is not a valid bridge parent link/);
      daemon.netns.exec("ip", "link", "delete", "eth2");
    }));

  test("a crash during network creation never leaves a host NIC attached to an orphaned bridge", () =>
    withDaemon(async (daemon) => {
      addParent(daemon);
      // Kill the daemon at various points during creation. The network record and the bridge port must either
      // both exist or both be absent.
      for (const afterMs of [0, 5, 10, 20, 40]) {
        const creating = daemon.weft(...create);
        await new Promise((resolve) => setTimeout(resolve, afterMs));
        await daemon.kill();
        await creating;
        await daemon.start();
        const names = (await daemon.client.networks()).map(({ Name }) => Name);
        assert.equal(masterOf(daemon), names.includes("lan") ? "brnet" : undefined);
        assert.deepEqual(await daemon.client.drift(), []);
        if (names.includes("lan")) await daemon.ok("network", "rm", "lan");
      }
      await daemon.ok(...create);
      await daemon.ok("down", "--purge", "-f", ...daemon.dirs, "--netns", daemon.netns.path);
      await daemon.kill();
      assert.equal(masterOf(daemon), undefined);
      assert.deepEqual(linksIn(daemon.netns), ["eth2", "lo"]);
      daemon.netns.exec("ip", "link", "delete", "eth2");
      await daemon.start();
    }));
});
