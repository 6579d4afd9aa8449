import assert from "node:assert/strict";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { until } from "../until.ts";
import { hostAddresses, joinToHost } from "../uplink.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** The file served by the test web servers: the host's /etc/debian_version. */
const page = "debian_version";
const server = ["busybox", "httpd", "-f", "-p", "80", "-h", "/etc"];
const fetch = (host: string) => ["busybox", "wget", "-q", "-O", "-", `http://${host}/${page}`];

/** Fetches the page from inside container `box`, retrying until the server responds. */
async function fetchPage(daemon: TestDaemon, box: string, host: string): Promise<string> {
  let found = await daemon.weft("exec", box, ...fetch(host));
  await until(`${host} answers ${box}`, async () => {
    if (found.status === 0) return true;
    found = await daemon.weft("exec", box, ...fetch(host));
    return found.status === 0;
  });
  return found.stdout;
}

suite("getting started", () => {
  test("runs containers on a bridge network with DNS discovery and a published port", () =>
    withDaemon(
      async (daemon) => {
        const name = "com.docker.network.bridge.name=brnet";
        const id = await daemon.ok("network", "create", "-d", "bridge", "-o", name, "brnet");
        assert.match(id, /^[0-9a-f]{64}$/);
        assert.match(await daemon.ok("network", "ls"), /brnet +bridge +local/);
        assert.match(daemon.netns.exec("ip", "-br", "link", "show", "brnet"), /^brnet/);

        const printed = await daemon.ok("run", "--net=brnet", "--rootfs", "/", "busybox", "ifconfig");
        assert.match(printed, /eth0 .*\n +inet addr:172\.18\.0\.2 /);

        await daemon.ok(..."run -d --name web --network brnet -p 8080:80 --rootfs /".split(" "), ...server);
        await daemon.ok(..."run -d --name asker --network brnet --rootfs / busybox sleep 1000".split(" "));
        const text = await fetchPage(daemon, "asker", "web");
        assert.notEqual(text, "");
        const address = `${hostAddresses.ipv4}:8080`;
        assert.equal(daemon.outside.exec(...(fetch(address) as [string, ...string[]])), text);
        assert.equal(daemon.netns.exec(...(fetch("127.0.0.1:8080") as [string, ...string[]])), text);

        const ps = await daemon.ok("ps");
        assert.match(ps, /busybox httpd.* Up .* 0\.0\.0\.0:8080->80\/tcp.* web/);
        assert.deepEqual(
          (await daemon.ok("ps", "-q")).split("\n").length,
          2,
          "the exited container is not listed",
        );
        await daemon.ok("stop", "-t", "1", "web");
        const rejected = await daemon.weft("exec", "web", "true");
        assert.deepEqual([rejected.status, rejected.stderr], [125, "weft: container web is not running\n"]);
        const used = await daemon.weft("network", "rm", "brnet");
        assert.equal(used.status, 1);
        assert.match(used.stderr, /^weft: network brnet has active endpoints/);
        await daemon.ok("rm", "-f", "web", "asker");
        await daemon.ok("network", "rm", "brnet");
      },
      { prepare: joinToHost },
    ));

  test("supports the host, none and container network modes, and existing namespaces", () =>
    withDaemon(async (daemon) => {
      const { outside } = daemon;
      const links = async (...args: readonly string[]) =>
        (await daemon.ok("run", "--rm", ...args, "--rootfs", "/", "busybox", "ip", "-o", "link"))
          .split("\n")
          .map((line) => /^\d+: ([^:@]+)/.exec(line)?.[1]);
      assert.deepEqual(await links("--network", "host"), ["lo", "weft0"]);
      assert.deepEqual(await links("--network", "none"), ["lo"]);
      await daemon.ok("run", "-d", "--name", "web", "--rootfs", "/", ...server);
      assert.deepEqual(await links("--network", "container:web"), ["lo", "eth0"]);
      assert.notEqual(await fetchFromSidecar(daemon, "web"), "");

      await daemon.ok("sandbox", "create", "--netns", outside.path, "--name", "outer");
      assert.match(outside.exec("ip", "-br", "address"), /eth0.*172\.17\.0\.3/);
      const again = await daemon.weft("sandbox", "create", "--netns", outside.path);
      assert.equal(again.status, 1);
      assert.match(again.stderr, /is already in use by sandbox \S+ and cannot be shared/);
      await daemon.ok("network", "create", "back");
      await daemon.ok("network", "connect", "--ip", "172.18.0.77", "back", "outer");
      assert.match(outside.exec("ip", "-br", "address"), /eth1.*172\.18\.0\.77/);
      await daemon.ok("network", "disconnect", "back", "outer");
      await until("the sandbox is disconnected", () => !outside.exec("ip", "-br", "link").includes("eth1"));
      await daemon.ok("sandbox", "rm", "outer");
      await until("eth0 is removed", () => !outside.exec("ip", "-br", "link").includes("eth0"));
      assert.match(outside.exec("ip", "-br", "link"), /^lo/);

      const external = outside.start("busybox", ["sleep", "1000"]);
      await daemon.ok(
        "sandbox",
        "create",
        "--pid",
        String(external.pid),
        "--network",
        "back",
        "--name",
        "by-pid",
      );
      assert.match(outside.exec("ip", "-br", "address"), /eth0.*172\.18\.0\.2/);
      await daemon.ok("sandbox", "rm", "by-pid");
      await until("eth0 is removed again", () => !outside.exec("ip", "-br", "link").includes("eth0"));
      external.kill("SIGKILL");
    }));

  test("a running container keeps its resolv.conf when the underlying rootfs file is replaced", () =>
    withDaemon(async (daemon) => {
      const rootfs = makeBusyboxRoot(daemon.dir);
      const file = join(rootfs, "etc", "resolv.conf");
      writeFileSync(file, "nameserver 192.0.2.1\n");
      await daemon.ok("run", "-d", "--name", "web", "--rootfs", rootfs, "sleep", "1000");
      const before = await daemon.ok("exec", "web", "cat", "/etc/resolv.conf");
      assert.match(before, /^nameserver 127\.0\.0\.11$/m);
      writeFileSync(`${file}.new`, "nameserver 192.0.2.2\n");
      renameSync(`${file}.new`, file);
      assert.equal(await daemon.ok("exec", "web", "cat", "/etc/resolv.conf"), before);
      // weft cannot protect resolv.conf when /etc is a bind mount, so it warns.
      const { stderr } = await daemon.weft(
        "run",
        "--rm",
        "-v",
        `${rootfs}/etc:/etc/`,
        "--rootfs",
        "/",
        "true",
      );
      assert.match(stderr, /^weft: warning: if a host process replaces resolv\.conf/);
    }));
});

/** Fetches the page over loopback from a container that shares the network namespace of `box`. */
async function fetchFromSidecar(daemon: TestDaemon, box: string): Promise<string> {
  const args = ["run", "--rm", "--network", `container:${box}`, "--rootfs", "/", ...fetch("127.0.0.1")];
  return daemon.ok(...args);
}
