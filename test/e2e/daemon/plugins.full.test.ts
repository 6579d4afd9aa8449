import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { TestPlugin } from "../../support/peers/plugin.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Runs `work` with a daemon and a plugin, then checks that the plugin has no state left. */
function withPlugin(work: (daemon: TestDaemon, plugin: TestPlugin) => Promise<void>): Promise<void> {
  return withDaemon(async (daemon) => {
    await using plugin = new TestPlugin(daemon.netns.path);
    await plugin.start();
    await work(daemon, plugin);
    await plugin.untilEmpty();
  });
}

const sleeper = ["busybox", "sleep", "1000"];

/** Creates a network that uses the plugin as both network driver and IPAM driver. */
function create(daemon: TestDaemon, { name }: TestPlugin, ...options: readonly string[]): Promise<string> {
  return daemon.ok("network", "create", "-d", name, "--ipam-driver", name, ...options, "net");
}

suite("Docker network plugins", () => {
  test("connects containers using the plugin's addresses, interfaces and routes", () =>
    withPlugin(async (daemon, plugin) => {
      const id = await create(daemon, plugin, "-o", "route=10.99.0.0/16");
      const calls = plugin.calls();
      assert.deepEqual(
        calls.filter(({ method }) => !method.startsWith("Plugin.")).map(({ method }) => method),
        [
          "NetworkDriver.GetCapabilities",
          "IpamDriver.GetCapabilities",
          "IpamDriver.GetDefaultAddressSpaces",
          "IpamDriver.RequestPool",
          "IpamDriver.RequestAddress",
          "NetworkDriver.CreateNetwork",
        ],
      );
      assert.deepEqual(calls.at(-1)?.message, {
        NetworkID: id,
        Options: {
          "com.docker.network.enable_ipv4": true,
          "com.docker.network.enable_ipv6": false,
          "com.docker.network.generic": { route: "10.99.0.0/16" },
        },
        IPv4Data: [{ AddressSpace: "here", Pool: "10.77.0.0/24", Gateway: "10.77.0.1/24" }],
        IPv6Data: [],
      });

      await daemon.ok(..."run -d --name web --network net -p 8080:80 --rootfs /".split(" "), ...sleeper);
      const program = plugin.calls().find(({ method }) => method.endsWith("ProgramExternalConnectivity"));
      const port = { Proto: 6, IP: "", Port: 80, HostIP: "", HostPort: 8080, HostPortEnd: 8080 };
      assert.deepEqual(program?.message.Options, {
        "com.docker.network.endpoint.exposedports": [{ Proto: 6, Port: 80 }],
        "com.docker.network.portmap": [port],
      });
      const inWeb = (...command: readonly string[]) => daemon.ok("exec", "web", "busybox", ...command);
      assert.match(await inWeb("ip", "address"), /plug0@.*inet 10\.77\.0\.2\/24/s);
      assert.match(
        await inWeb("ip", "route"),
        /^default via 10\.77\.0\.1 .*10\.99\.0\.0\/16 via 10\.77\.0\.1/s,
      );
      const pinged = await daemon.ok(..."run --rm --network net --rootfs / busybox ping -c1 web".split(" "));
      assert.match(pinged, /^PING web \(10\.77\.0\.2\)/);
      assert.deepEqual(await daemon.client.drift(), []);
      assert.match(await daemon.ok("plan", "network", "create", "other"), /other/);
      const unplanned = await daemon.weft(..."plan run --network net --rootfs / busybox true".split(" "));
      assert.match(unplanned.stderr, /cannot call IPAM driver weft-test-\S+ in a dry run/);

      await daemon.ok("network", "disconnect", "net", "web");
      await daemon.ok("network", "connect", "--ip", "10.77.0.9", "net", "web");
      assert.match(await inWeb("ip", "address"), /plug0@.*inet 10\.77\.0\.9\/24/s);
      await daemon.ok("rm", "-f", "web");
      await daemon.ok("network", "rm", "net");
      await plugin.untilEmpty();
      assert.ok(
        !daemon.log().includes("plugin cleanup failed"),
        "weft returned every interface to the plugin",
      );
    }));

  test("a network plugin can be combined with the built-in IPAM driver", () =>
    withPlugin(async (daemon, plugin) => {
      await daemon.ok("network", "create", "-d", plugin.name, "--subnet", "10.5.0.0/24", "net");
      await daemon.ok("run", "-d", "--name", "web", "--network", "net", "--rootfs", "/", ...sleeper);
      const [endpoint = ""] = Object.keys(plugin.state.endpoints);
      const mac = `02${endpoint.slice(0, 10).replace(/../g, ":$&")}`;
      const { net } = (await daemon.client.container("web")).Networks;
      assert.deepEqual([net?.IPAddress, net?.MacAddress], ["10.5.0.2", mac]);
      assert.match(await daemon.ok("exec", "web", "busybox", "ip", "link"), new RegExp(mac));
      await daemon.ok("rm", "-f", "web");
      await daemon.ok("network", "rm", "net");
    }));

  test("sets a default route even if the plugin's gateway is missing or outside the subnet", () =>
    withPlugin(async (daemon, plugin) => {
      await create(daemon, plugin);
      // Calico's plugin returns a link-local gateway outside the subnet.
      plugin.injectFault({
        method: "NetworkDriver.Join",
        response: {
          Gateway: "169.254.1.1",
          StaticRoutes: [{ Destination: "169.254.1.1/32", RouteType: 1, NextHop: "" }],
        },
      });
      const routes = await daemon.ok(..."run --rm --network net --rootfs / busybox ip route".split(" "));
      assert.match(routes, /^default via 169\.254\.1\.1 dev plug0 *\n.*169\.254\.1\.1 dev plug0/s);

      // Some plugins return no gateway, so another network provides the default route.
      plugin.injectFault({ method: "NetworkDriver.Join", response: { Gateway: "" } });
      const both = ["--network", "net", "--network", "bridge"];
      await daemon.ok("run", "-d", "--name", "web", "-p", "8080:80", ...both, "--rootfs", "/", ...sleeper);
      assert.match(await daemon.ok("exec", "web", "busybox", "ip", "route"), /^default via 172\.17\.0\.1 /);
      assert.match(await daemon.ok("port", "web"), /^80\/tcp -> 0\.0\.0\.0:8080/);
      await daemon.ok("rm", "-f", "web");
      await daemon.ok("network", "rm", "net");
    }));

  test("lists the searched paths when a plugin is not found", () =>
    withDaemon(async (daemon) => {
      for (const options of [
        ["-d", "nope"],
        ["--ipam-driver", "nope"],
      ]) {
        const { status, stderr } = await daemon.weft("network", "create", ...options, "net");
        assert.equal(status, 1);
        assert.match(
          stderr,
          /could not find (IPAM )?driver "nope" \(available: .*\): no plugin found at \/run\/docker\/plugins\/nope\.sock, \/etc\/docker\/plugins\/nope\.spec or \.json, /,
        );
      }
    }));

  test("networks survive a restart in which the daemon comes up before the plugin", () =>
    withPlugin(async (daemon, plugin) => {
      await create(daemon, plugin);
      await daemon.ok("run", "-d", "--name", "web", "--network", "net", "--rootfs", "/", ...sleeper);
      await daemon.kill();
      await plugin.kill();
      await daemon.start();
      const failed = await daemon.weft(..."run --rm --network net --rootfs / busybox true".split(" "));
      assert.match(
        failed.stderr,
        /Plugin.Activate request to plugin weft-test-\S+ failed: connect ECONNREFUSED/,
      );
      // weft retries the endpoint removal once the plugin is back up.
      await daemon.ok("rm", "-f", "web");
      assert.equal(Object.keys(plugin.state.joined).length, 1);
      await plugin.start();
      await until(
        "the plugin has removed its endpoint",
        () => Object.keys(plugin.state.endpoints).length === 0,
      );
      const pinged = await daemon.ok(
        ..."run --rm --network net --rootfs / busybox ping -c1 10.77.0.1".split(" "),
      );
      assert.match(pinged, /1 packets received/);
      await daemon.ok("network", "rm", "net");
    }));

  test("replays allocations to a stateless IPAM plugin on daemon startup", () =>
    withPlugin(async (daemon, plugin) => {
      await plugin.kill();
      await plugin.start("forgets");
      await create(daemon, plugin);
      await daemon.ok("run", "-d", "--name", "web", "--network", "net", "--rootfs", "/", ...sleeper);
      const { pools } = plugin.state;
      await daemon.kill();
      await plugin.kill();
      await plugin.start("forgets");
      assert.deepEqual(plugin.state.pools, {});
      await daemon.start();
      const text = await daemon.ok(..."run --rm --network net --rootfs / busybox ip address".split(" "));
      assert.match(text, /inet 10\.77\.0\.3\/24/);
      // The exited container's address is released.
      await until("the pools are back to their previous state", () =>
        isDeepStrictEqual(plugin.state.pools, pools),
      );
      await daemon.ok("rm", "-f", "web");
      await daemon.ok("network", "rm", "net");
    }));

  test("reconnects containers after a reboot as soon as the network plugin is available", () =>
    withPlugin(async (daemon, plugin) => {
      await create(daemon, plugin);
      await daemon.ok(
        ..."run -d --name web --restart always --network net --rootfs /".split(" "),
        ...sleeper,
      );
      const [previous = ""] = Object.keys(plugin.state.endpoints);
      await daemon.kill();
      await plugin.kill();
      const pids = daemon.processes().map(({ pid }) => pid);
      for (const pid of pids) process.kill(pid, "SIGKILL");
      await until("all processes have exited", () => !pids.some((pid) => existsSync(`/proc/${pid}`)));
      execFileSync("umount", ["-l", join(daemon.root, "run")]); // also drops all container namespaces
      rmSync(plugin.socketPath);
      await daemon.start();
      await until("weft has tried to reach the plugin", () => daemon.log().includes("no plugin found at"));
      await plugin.start();
      await until("web is running again", async () => {
        const { Status, RestartCount } = (await daemon.client.container("web")).State;
        return Status === "running" && RestartCount > 0;
      });
      const pinged = await daemon.ok("exec", "web", "busybox", "ping", "-c1", "10.77.0.1");
      assert.match(pinged, /1 packets received/);
      await until(
        "the plugin has removed the old endpoint",
        () => plugin.state.endpoints[previous] === undefined,
      );
      await daemon.ok("rm", "-f", "web");
      await daemon.ok("network", "rm", "net");
    }));

  test("weft down --purge warns when a network plugin is no longer installed", () =>
    withDaemon(async (daemon) => {
      await using plugin = new TestPlugin(daemon.netns.path);
      await plugin.start();
      await create(daemon, plugin);
      await daemon.ok("run", "-d", "--name", "web", "--network", "net", "--rootfs", "/", ...sleeper);
      const { networks, endpoints } = plugin.state;
      await plugin.discard();
      await daemon.ok("rm", "-f", "web");
      const purge = await daemon.weft("down", "--purge", "-f");
      assert.equal(purge.status, 1);
      assert.match(purge.stderr, /^weft: warning: a driver could not clean up: /m);
      // These links belong to the plugin, so weft does not remove them.
      for (const id of Object.keys(networks))
        daemon.netns.exec("ip", "link", "delete", `wpb${id.slice(0, 8)}`);
      for (const id of Object.keys(endpoints))
        daemon.netns.exec("ip", "link", "delete", `wp${id.slice(0, 8)}`);
      // Forwarding was kept for the plugin's bridge. Undo that as the warning advises.
      const settings = /run "sysctl -w ([^"]+)"/.exec(purge.stderr)?.[1] ?? assert.fail(purge.stderr);
      daemon.netns.exec("sysctl", "-w", ...settings.split(" "));
    }));
});
