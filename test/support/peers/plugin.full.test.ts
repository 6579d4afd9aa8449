import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { canonicalJson } from "../../../src/core/index.ts";
import { withDaemon } from "../../e2e/daemon/test-daemon.ts";
import { withNetns } from "../netns-fixture.ts";
import { oldestDocker } from "./docker-releases.ts";
import { withDockerd } from "./dockerd.ts";
import { TestPlugin } from "./plugin.ts";

/** Registers the plugin by writing a spec file inside dockerd's mount namespace. */
function register({ name, socketPath }: TestPlugin, dockerSocket: string): void {
  const commandLine = (pid: string) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8");
    } catch {
      return ""; // not a process, or already exited
    }
  };
  const isDaemon = (line: string) => line.startsWith("dockerd\0") && line.includes(dirname(dockerSocket));
  const pid = readdirSync("/proc").find((one) => isDaemon(commandLine(one)));
  const dir = `/proc/${pid}/root/etc/docker/plugins`;
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, `${name}.spec`), `unix://${socketPath}`);
}

/**
 * Returns the calls that the plugin received, sorted by method. IDs, MAC addresses and paths vary between
 * runs, so they are replaced with their field names.
 */
function callsOf(plugin: TestPlugin): readonly string[] {
  const volatile = new Set([
    "NetworkID",
    "EndpointID",
    "SandboxKey",
    "MacAddress",
    "com.docker.network.endpoint.macaddress",
  ]);
  const normalize = (message: object): unknown =>
    JSON.parse(JSON.stringify(message, (key, value) => (volatile.has(key) ? key : value)));
  return plugin
    .calls()
    .map(({ method, message }) => `${method} ${canonicalJson(normalize(message))}`)
    .sort();
}

test("weft sends a plugin the same requests as Docker does", async () => {
  let docker: readonly string[] = [];
  let weft: readonly string[] = [];
  await withNetns(1, ([host]) =>
    // weft's plugin client matches Docker 20.10. Later versions add some options.
    withDockerd(
      host.path,
      {},
      async ({ engine, socketPath }) => {
        await using plugin = new TestPlugin(host.path);
        await plugin.start();
        register(plugin, socketPath);
        const network = { Driver: plugin.name, IPAM: { Driver: plugin.name, Options: { c: "d" } } };
        await engine.api.post("/networks/create", { Name: "net", Options: { a: "b" }, ...network });
        const web = await engine.run({ name: "web", network: "net", ports: { "80/tcp": "8080" } });
        await engine.remove(web);
        await engine.deleteNetwork("net");
        await plugin.untilEmpty();
        docker = callsOf(plugin);
      },
      oldestDocker,
    ),
  );
  await withDaemon(async (daemon) => {
    await using plugin = new TestPlugin(daemon.netns.path);
    await plugin.start();
    const drivers = ["-d", plugin.name, "--ipam-driver", plugin.name];
    await daemon.ok("network", "create", ...drivers, "-o", "a=b", "--ipam-opt", "c=d", "net");
    const options = ["--name", "web", "--network", "net", "-p", "8080:80"];
    await daemon.ok("run", "-d", ...options, "--rootfs", "/", "busybox", "sleep", "1000");
    await daemon.ok("rm", "-f", "web");
    await daemon.ok("network", "rm", "net");
    await plugin.untilEmpty();
    weft = callsOf(plugin);
  });
  // Ignore the known differences from Docker 20.10: weft skips EndpointOperInfo, sends enable_ipv4 as newer
  // Docker versions do, and includes the network's IPAM options in address requests.
  const expected = docker.filter((call) => !/^Plugin|EndpointOperInfo/.test(call));
  const more = /"com\.docker\.network\.enable_ipv4":true,|(?<=RequestAddress.*)"c":"d",/g;
  const sent = weft.filter((call) => !call.startsWith("Plugin")).map((call) => call.replace(more, ""));
  assert.deepEqual(sent, expected);
});
