import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { until } from "../until.ts";
import { hasLinkLocal, joinToHost } from "../uplink.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Pings `address` from the `client` container. May fail while the router is still starting. */
async function canPing(daemon: TestDaemon, address: string): Promise<boolean> {
  const ping = ["busybox", "ping", "-c", "1", "-W", "1", address];
  return (await daemon.weft("exec", "client", ...ping)).status === 0;
}

suite("addresses", () => {
  test("rejects a network on the host's uplink subnet unless overlap is explicitly allowed", () =>
    withDaemon(
      async (daemon) => {
        const routes = () => daemon.netns.exec("ip", "route", "show", "dev", "up0");
        const before = routes();
        for (const [family, subnet, gateway] of [
          ["--ipv4", "192.0.2.0/24", "192.0.2.2"],
          ["--ipv6", "2001:db8::/64", "2001:db8::2"],
        ] as const) {
          const create = ["network", "create", family, "--subnet", subnet, "--gateway", gateway];
          const { status, stderr } = await daemon.weft(...create, "lan");
          assert.deepEqual(
            [status, stderr.split(". To put containers on that LAN, run ")[0]],
            [
              1,
              `weft: cannot create network lan (${subnet}): it overlaps with ${subnet} on host interface up0, which would become unreachable. Choose another subnet, or allow the overlap with -o weft.allow_overlap=true`,
            ],
          );
          assert.equal(routes(), before);
          await daemon.ok(...create, "-o", "weft.allow_overlap=true", "lan");
          await daemon.ok("network", "rm", "lan");
        }
      },
      { prepare: joinToHost },
    ));

  test("the subnet overlap error suggests working commands for attaching containers to the LAN", async () => {
    const follow = async (daemon: TestDaemon, command: string, reached: readonly string[]) => {
      await daemon.ok(...command.split(" ").slice(1));
      await daemon.ok("run", "-d", "--name", "client", "--network", "lan", "--rootfs", "/", "sleep", "1000");
      for (const address of reached) await until(`${address} responds`, () => canPing(daemon, address));
      await daemon.ok("rm", "-f", "client");
      await daemon.ok("network", "rm", "lan");
    };
    const joinWithRouter: typeof joinToHost = async (host) => {
      await joinToHost(host);
      host.netns.exec("ip", "route", "add", "default", "via", "192.0.2.2");
      host.netns.exec("ip", "address", "add", "192.0.2.200/24", "dev", "up0"); // must move too
    };
    let [macvlan, move, bridge] = ["", "", ""];
    await withDaemon(
      async (daemon) => {
        const { stderr } = await daemon.weft("network", "create", "--subnet", "192.0.2.0/24", "lan");
        [macvlan = "", move = "", bridge = ""] = Array.from(
          stderr.matchAll(/`(.*?)`/g),
          ([, command]) => command,
        );
        await follow(daemon, macvlan, ["192.0.2.2", "2001:db8::2"]);
      },
      { prepare: joinWithRouter },
    );
    // Create the host's bridge before the daemon starts, or the leak check would blame weft for it.
    await withDaemon((daemon) => follow(daemon, bridge, ["192.0.2.2", "2001:db8::2", "192.0.2.1"]), {
      prepare: async (host) => {
        await joinWithRouter(host);
        host.netns.exec("sh", "-c", move);
        await until("the bridge is up", () => hasLinkLocal(host.netns, "br-lan"));
        await until(
          "the bridge's addresses are no longer tentative",
          () => !host.netns.exec("ip", "address").includes("tentative"),
        );
      },
    });
  });

  test("reuses a stopped container's static IP only when no other address is free", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("network", "create", "--subnet", "10.9.0.0/29", "net"); // usable range: .2 to .6
      const run = (name: string, ...options: readonly string[]) =>
        daemon.ok(
          "run",
          "-d",
          "--name",
          name,
          "--network",
          "net",
          ...options,
          ..."--rootfs / sleep 1000".split(" "),
        );
      const addressOf = async (name: string) => (await daemon.client.container(name)).Networks.net?.IPAddress;
      await run("fixed", "--ip", "10.9.0.2");
      await daemon.ok("stop", "-t", "0", "fixed");
      const others = ["a", "b", "c", "d"];
      for (const name of others) await run(name);
      assert.deepEqual(await Promise.all(others.map(addressOf)), [
        "10.9.0.3",
        "10.9.0.4",
        "10.9.0.5",
        "10.9.0.6",
      ]);
      await daemon.ok("start", "fixed");
      await daemon.ok("stop", "-t", "0", "fixed");
      await run("last");
      const { status, stderr } = await daemon.weft("start", "fixed");
      assert.equal(status, 1);
      assert.match(stderr, /Address already in use: 10\.9\.0\.2 belongs to container last$/m);
      await daemon.ok("rm", "-f", "last");
      await daemon.ok("start", "fixed");
    }));

  test("a container can act as its network's gateway", () =>
    withDaemon(async (daemon) => {
      const remote = "198.51.100.9";
      const serve = `ip address add ${remote}/32 dev lo && exec sleep 1000`;
      for (const [name, options, expected] of [
        ["aux", ["--aux-address", "DefaultGatewayIPv4=10.9.0.2"], ["default via 10.9.0.1 dev eth0"]],
        ["bare", ["--gateway", "10.9.0.2", "-o", "com.docker.network.bridge.inhibit_ipv4=true"], []],
      ] as const) {
        await daemon.ok("network", "create", "--subnet", "10.9.0.0/24", ...options, name);
        const run = ["run", "-d", "--network", name, "--cap-add", "NET_ADMIN", "--rootfs", "/"];
        const router = [...run, "--ip", "10.9.0.2", "busybox", "sh", "-c", serve];
        await daemon.ok(...run, "--name", "client", "sleep", "1000");
        const id = await daemon.ok(...router);
        assert.match(await daemon.ok("exec", "client", "ip", "route"), /^default via 10\.9\.0\.2 dev eth0/);
        const defaultRoutes = (await daemon.ok("exec", id, "ip", "route", "show", "default")).split("\n");
        assert.deepEqual(
          defaultRoutes.map((one) => one.split(" proto")[0]).filter((one) => one !== ""),
          expected,
        );
        await until("the router responds", () => canPing(daemon, remote));
        const second = await daemon.weft(...router);
        assert.match(second.stderr, /Address already in use: 10\.9\.0\.2 belongs to container /);
        await daemon.ok("restart", "-t", "0", id);
        await daemon.ok("stop", "-t", "0", id);
        await daemon.ok("start", id);
        await until("the router responds", () => canPing(daemon, remote));
        await daemon.kill();
        await daemon.start();
        assert.equal(await daemon.ok("drift"), "");
        await daemon.ok("rm", "-f", "client", id);
        await daemon.ok("network", "rm", name);
      }
    }));
});
