import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const settings = ["net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range"];
const files = settings.map((name) => `/proc/sys/${name.replaceAll(".", "/")}`);
/** Runs a container and returns its values for the two sysctls that Docker sets by default. */
const readSysctls = async (daemon: TestDaemon, ...args: readonly string[]) =>
  (await daemon.ok("run", "--rm", ...args, "--rootfs", "/", "cat", ...files)).replaceAll(/\s+/g, " ");

suite("container settings", () => {
  test("lets non-root container users bind ports below 1024 without changing the host's sysctls", () =>
    withDaemon(async (daemon) => {
      assert.equal(await readSysctls(daemon), "0 0 2147483647");
      assert.equal(await readSysctls(daemon, "--network", "none"), "0 0 2147483647");
      assert.equal(await readSysctls(daemon, "--sysctl", `${settings[0]}=1024`), "1024 0 2147483647");
      const host = daemon.netns
        .exec("cat", ...files)
        .replaceAll(/\s+/g, " ")
        .trim();
      assert.equal(await readSysctls(daemon, "--network", "host"), host);
      await daemon.ok(...argv("run -d --name low -u 1000 --rootfs / busybox nc -l -p 80 -e id -u"));
      const probe = argv("run --rm --rootfs / busybox nc -w 5 low 80");
      let reply = await daemon.weft(...probe);
      await until("the server is listening", async () => {
        if (reply.stdout !== "") return true;
        reply = await daemon.weft(...probe);
        return reply.stdout !== "";
      });
      assert.equal(reply.stdout, "1000\n");
      // weft does not change the settings of an existing namespace.
      const before = daemon.outside.exec("cat", ...files);
      await daemon.ok("sandbox", "create", "--netns", daemon.outside.path, "--name", "outer");
      assert.equal(daemon.outside.exec("cat", ...files), before);
      assert.equal(await daemon.ok("drift"), "");
    }));

  test("--sysctl applies to the container and not to the host", () =>
    withDaemon(async (daemon) => {
      const value = ["cat", "/proc/sys/net/ipv4/tcp_fin_timeout"] as const;
      const before = daemon.netns.exec(...value);
      await daemon.ok(...argv("run -d --name box --sysctl net.ipv4.tcp_fin_timeout=7 --rootfs / sleep 1000"));
      assert.equal(await daemon.ok("exec", "box", ...value), "7");
      await daemon.kill();
      await daemon.start();
      assert.equal(await daemon.ok("exec", "box", ...value), "7");
      assert.equal(await daemon.ok("drift"), "");
      assert.equal(daemon.netns.exec(...value), before);
      for (const [args, message] of [
        [
          ["--sysctl", "kernel.shmmax=1"],
          'sysctl "kernel.shmmax" is not allowed: only net.* sysctls are supported',
        ],
        [
          ["--sysctl", "net.ipv4.no_such=1"],
          'sysctl "net.ipv4.no_such" is not allowed: this kernel does not provide it in network namespaces',
        ],
        [
          ["--sysctl", "net.ipv4.tcp_fin_timeout=soon"],
          "invalid value for sysctl net.ipv4.tcp_fin_timeout: the kernel rejected “soon”",
        ],
        [
          ["--network", "host", "--sysctl", "net.ipv4.tcp_fin_timeout=7"],
          'sysctl "net.ipv4.tcp_fin_timeout" not allowed in host network namespace',
        ],
      ] as const) {
        for (const mode of [["-d"], []]) {
          const { status, stderr } = await daemon.weft("run", ...mode, ...args, "--rootfs", "/", "true");
          assert.deepEqual([status, stderr], [125, `weft: ${message}\n`]);
        }
      }
      assert.equal((await daemon.ok("ps", "-aq")).split("\n").length, 1);
      assert.equal(await daemon.ok("drift"), "");
    }));

  test("applies and validates link-local addresses, the hostname and the domain name", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("network", "create", "--ipv6", "--subnet", "fd77::/64", "net");
      const local = ["--link-local-ip", "169.254.7.7", "--link-local-ip", "fe80::77"];
      const names = ["-h", "box", "--domainname", "example.test"];
      const args = [
        "--name",
        "one",
        "--network",
        "net",
        ...local,
        ...names,
        ..."--rootfs / busybox sleep 1000".split(" "),
      ];
      await daemon.ok("run", "-d", ...args);
      const addressesOf = async () =>
        (await daemon.ok(...argv("exec one busybox ip -o address show eth0"))).match(/ inet6? \S+ /g);
      const addresses = String(await addressesOf());
      assert.match(addresses, / inet 169\.254\.7\.7\/16 /);
      assert.match(addresses, / inet6 fe80::77\/64 /);
      assert.equal(await daemon.ok("exec", "one", "cat", "/proc/sys/kernel/hostname"), "box");
      assert.equal(await daemon.ok("exec", "one", "cat", "/proc/sys/kernel/domainname"), "example.test");
      assert.match(await daemon.ok("exec", "one", "cat", "/etc/hosts"), /\tbox\.example\.test box$/m);
      // In the foreground the CLI starts the container itself, and must apply the same settings.
      const files = argv("cat /proc/sys/kernel/hostname /proc/sys/kernel/domainname");
      assert.equal(await daemon.ok("run", "--rm", ...names, "--rootfs", "/", ...files), "box\nexample.test");
      for (const [options, message] of [
        [
          ["--link-local-ip", "10.0.0.1"],
          'invalid link local IP address "10.0.0.1": must be in 169.254.0.0/16 or fe80::/64',
        ],
        [["--link-local-ip", "169.254.7.7"], "Address already in use: 169.254.7.7 belongs to container one"],
        [
          ["--domainname", "a b"],
          'invalid domain name "a b": must be at most 64 characters (letters, digits, hyphens and dots)',
        ],
      ] as const) {
        const { status, stderr } = await daemon.weft(
          "run",
          "-d",
          "--network",
          "net",
          ...options,
          "--rootfs",
          "/",
          "true",
        );
        assert.deepEqual([status, stderr], [125, `weft: ${message}\n`]);
      }
      await daemon.kill();
      await daemon.start();
      assert.equal(String(await addressesOf()), addresses);
      assert.equal((await daemon.ok("ps", "-aq")).split("\n").length, 1);
    }));

  test("ps --filter selects containers by port, creation order or service membership", () =>
    withDaemon(async (daemon) => {
      const listed = async (...filters: readonly string[]) =>
        daemon.ok("ps", "-a", "--format", "{{.Names}}", ...filters.flatMap((one) => ["--filter", one]));
      await daemon.ok(..."run -d --name web -p 8080:80 --expose 443 --rootfs / sleep 1000".split(" "));
      await daemon.ok(..."run -d --name dns -p 5353:53/udp -l weft.task=1 --rootfs / sleep 1000".split(" "));
      assert.deepEqual([await listed("before=dns"), await listed("before=web")], ["web", ""]);
      assert.deepEqual([await listed("since=web"), await listed("since=dns")], ["dns", ""]);
      assert.deepEqual([await listed("is-task=true"), await listed("is-task=false")], ["dns", "web"]);
      assert.equal(await listed("publish=8080"), "web");
      assert.equal(await listed("publish=80"), "");
      assert.equal(await listed("publish=8000-8090/tcp"), "web");
      assert.equal(await listed("publish=5353"), "");
      assert.equal(await listed("publish=5353/udp"), "dns");
      assert.equal(await listed("publish=5353/udp", "publish=8080"), "dns\nweb");
      assert.equal(await listed("expose=80"), "web");
      assert.equal(await listed("expose=443"), "web");
      assert.equal(await listed("expose=50-60/udp"), "dns");
      const { status, stderr } = await daemon.weft("ps", "--filter", "publish=x");
      assert.deepEqual(
        [status, stderr],
        [1, "weft: invalid filter publish=x: must be PORT[-PORT][/PROTOCOL], such as 80 or 8080-8090/udp\n"],
      );
      await daemon.ok("stop", "-t", "0", "web");
      assert.equal(await listed("publish=8080"), "", "a stopped container publishes no ports");
      assert.equal(await listed("expose=443"), "web");
    }));
});

function argv(line: string): readonly string[] {
  return line.split(" ");
}
