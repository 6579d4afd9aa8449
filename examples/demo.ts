// A tour of the weft CLI on a throwaway host: DNS service discovery, outbound NAT, a published port, network
// isolation, and surviving a daemon crash. It ends with a multi-host overlay network in a lab.
// Run as root: npm run demo
// Use `npm run demo -- --ui` to see a lab's live map instead.

import { spawnSync } from "node:child_process";
import { statfsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { messageOf } from "../src/core/index.ts";
import { createDemoEnv, type DemoEnv } from "./demo/environment.ts";
import { startLabShop } from "./demo/lab-shop.ts";
import { Shell, weftProgram } from "./demo/shell.ts";

const node = process.execPath;
/** `weft run` arguments that run this Node.js binary on a private copy of the host's filesystem. */
const hostNode = ["--rootfs", "/", node];
/** From linux/magic.h. */
const OVERLAYFS_SUPER_MAGIC = 0x794c7630;

function expect(condition: boolean, what: string): void {
  if (!condition) throw new Error(`the demo failed: ${what}`);
}

function say(text: string): void {
  console.log(`\n${text}`);
}

function count(text: string, part: string): number {
  return text.split(part).length - 1;
}

async function hostDemo(dirs: readonly string[], env: DemoEnv, host: Shell, outside: Shell): Promise<void> {
  const up = ["up", "--netns", env.host, ...dirs];
  await host.weft(up);

  say(
    "Create two networks. Run a web server on the first one, and publish its port 80 as port 8000 of the host:",
  );
  await host.weft(["network", "create", "--ipv6", "front"]);
  await host.weft(["network", "create", "back"]);
  await host.weft(["network", "ls"]);
  const server = [...hostNode, "web-server.js", "80", "hello from web"];
  await host.weft(["run", "-d", "--name", "web", "--network", "front", "-p", "8000:80", ...server]);

  say("A client on the same network can reach the server by name:");
  const front = ["run", "--network", "front", ...hostNode, "fetch.js", "10000"];
  const byName = await host.weft([...front, "http://web/", "http://web.front/"]);
  expect(count(byName, "hello from web") === 2, "the client cannot reach web by name");

  say("Outbound traffic goes through NAT, so external servers see the host's IPv4 and IPv6 addresses:");
  const outward = await host.weft([...front, "http://192.0.2.2:8080/", "http://[2001:db8::2]:8080/"]);
  expect(
    outward.includes("192.0.2.1") && outward.includes("2001:db8::1"),
    "the external server did not see the host's addresses",
  );

  say(
    "The published port is reachable from other machines and from the host itself, including over loopback:",
  );
  const published = ["http://192.0.2.1:8000/", "http://[2001:db8::1]:8000/"];
  const inward = await outside.run([node, "fetch.js", "10000", ...published]);
  const local = await host.run([node, "fetch.js", "10000", "http://127.0.0.1:8000/", "http://[::1]:8000/"]);
  expect(count(inward + local, "hello from web") === 4, "web is unreachable through the published port");

  say("A container on the other network cannot reach the server by name or IP address:");
  const address = await host.weft(["container", "inspect", "-f", "{{.Networks.front.IPAddress}}", "web"]);
  const urls = ["http://web/", `http://${address.trim()}/`];
  const back = ["run", "--network", "back", ...hostNode, "fetch.js", "500", ...urls];
  const denied = await host.weft(back, { status: 1 });
  expect(
    !denied.includes("hello") && count(denied, "failed") === 2,
    "web is reachable from the other network",
  );

  say("List the containers, view the server logs, and check the host for drift (no output means no drift):");
  await host.weft(["ps"]);
  await host.weft(["logs", "web"]);
  await host.weft(["drift"]);

  say("Kill the daemon. The server keeps running, and the daemon picks it up again after a restart:");
  const pid = await host.weft(["info", "--format", "{{.Pid}}"]);
  await host.run([node, "-p", `process.kill(${pid.trim()}, "SIGKILL")`]);
  const still = await outside.run([node, "fetch.js", "10000", ...published]);
  expect(
    count(still, "hello from web") === 2,
    "the published port stopped working when the daemon was killed",
  );
  await host.weft(up);
  const found = await host.weft(["ps"]);
  expect(found.includes("8000->80/tcp"), "the restarted daemon did not find the running container");

  say("Remove everything:");
  await host.weft(["down", "--purge", "-f"]);
}

/** Inline scripts, because lab nodes can't see the demo's files if the repository is under /tmp. */
const serverScript = `require("http").createServer((_, response) => response.end("hello from node1")).listen(80)`;
const clientScript = `fetch("http://web/").then((response) => response.text()).then(console.log)`;

async function clusterDemo(host: Shell): Promise<void> {
  if (statfsSync("/").type === OVERLAYFS_SUPER_MAGIC)
    return say(
      "Skipping the cluster demo: the root filesystem is on overlayfs, which can only be nested two levels deep.",
    );
  say("Create a three-node cluster on this machine, and an overlay network that spans it:");
  await host.weft(["lab", "up"]);
  const on = (name: string, ...args: readonly string[]) => host.weft(["lab", "exec", name, "weft", ...args]);
  await on("node1", "node", "ls");
  await on("node1", "network", "create", "-d", "overlay", "app");

  say("A client on node3 can reach a web server on node1 by name:");
  await on("node1", "run", "-d", "--name", "web", "--network", "app", ...hostNode, "-e", serverScript);
  const response = await on("node3", "run", "--network", "app", ...hostNode, "-e", clientScript);
  expect(response.includes("hello from node1"), "node3 cannot reach web on node1");

  say(
    "Block the VXLAN port on node3. weft trace follows a real packet and finds the firewall rule that drops it:",
  );
  const firewall =
    "table inet firewall { chain input { type filter hook input priority 0; udp dport 4789 drop; }; }";
  await on("node3", "run", "-d", "--name", "client", "--network", "app", "--rootfs", "/", "sleep", "1000");
  await host.weft(["lab", "exec", "node3", "nft", firewall]);
  const trace = await host.weft(["lab", "exec", "node1", "weft", "trace", "client", "web:80"], { status: 1 });
  expect(
    trace.includes('"udp dport 4789 drop" in inet firewall input'),
    "weft trace did not report the firewall rule",
  );

  say("The nodes probe each other, so weft status reports the problem too:");
  const status = await host.weft(["lab", "exec", "node1", "weft", "status"], { status: 1 });
  expect(
    status.includes("4789/udp from node1 to node3 is blocked"),
    "weft status did not report the blocked port",
  );

  say("Remove the hosts:");
  await host.weft(["lab", "down"]);
}

async function fullDemo(): Promise<void> {
  const start = performance.now();
  const env = createDemoEnv();
  const run = join(env.dir, "run");
  const dirs = ["--root", env.root, "--run", run];
  const host = new Shell(env.host, "host ", {
    WEFT_HOST: join(run, "weft.sock"),
    WEFT_LAB: join(env.dir, "lab"),
  });
  const outside = new Shell(env.outside, "world ");
  const server = outside.start([node, "web-server.js", "8080", "hello from outside"]);
  let finished = false;
  try {
    await hostDemo(dirs, env, host, outside);
    await clusterDemo(host);
    finished = true;
  } finally {
    // Clean up after a failure without masking the original error.
    if (!finished) {
      await host.weft(["down", "--purge", "-f", "--netns", env.host, ...dirs]).catch(() => {});
      await host.weft(["lab", "down"]).catch(() => {});
    }
    await server.end();
    env.tearDown();
  }
  say(`Cleanup complete. The demo took ${((performance.now() - start) / 1000).toFixed(1)} s.`);
}

/** Starts a sample app in a lab cluster and serves the web UI. Leaves the lab running on exit. */
async function mapDemo(): Promise<void> {
  const host = new Shell("/proc/self/ns/net", "host ");
  await startLabShop(host);
  say(`The demo shop is running. Try these commands in another terminal and watch the map:

  alias weft='${node} ${weftProgram}'
  weft lab exec node1 weft service scale app=5
  weft lab cut node2 node3
  weft lab heal

Ctrl-C closes the map and leaves the lab running. Run \`weft lab ui\` to reopen the map, or \`weft lab down\` to remove the lab. Open the map at:
`);
  process.exitCode = spawnSync(node, [weftProgram, "lab", "ui"], { stdio: "inherit" }).status ?? 1;
}

try {
  const { values } = parseArgs({ options: { ui: { type: "boolean" } } });
  await (values.ui ? mapDemo() : fullDemo());
} catch (error) {
  console.error(messageOf(error));
  process.exitCode = 1;
}
