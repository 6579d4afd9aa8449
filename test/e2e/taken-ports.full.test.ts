// Tests an attack in which a local user binds a published port while weft is down.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../src/core/index.ts";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { overlayFacts } from "../network/drivers/overlay/overlay-facts.ts";
import { type NamedNetns, namedNetns } from "../support/named-netns.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { uplink } from "./lan.ts";
import { ask, taskPort } from "./services/flow-client.ts";
import { taskOf, withTaskServers } from "./services/task-servers.ts";
import { setWeight, vips, webOn } from "./services/vip-fixture.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";

needsKernel("vxlan", "nftables bridge");

const protocols = ["tcp", "udp"] as const;
const wildcard = { ipv4: "0.0.0.0", ipv6: "::" };
const uplinkIps = { ipv4: "192.0.2.1", ipv6: "fd57::1" };

/** Connects the weft host to the external host with a veth pair. */
async function prepare({ netns, outside }: TestHost): Promise<void> {
  netns.exec("ip", "link", "add", uplink, "type", "veth", "peer", uplink, "netns", outside.path);
  for (const [index, one] of [netns, outside].entries()) {
    one.exec("ip", "address", "add", `192.0.2.${index + 1}/24`, "dev", uplink);
    one.exec("ip", "address", "add", `fd57::${index + 1}/64`, "dev", uplink, "nodad");
    for (const link of ["lo", uplink]) one.exec("ip", "link", "set", link, "up");
  }
}

/**
 * Returns which server answers on the published port, via NAT and via the userland proxy. The task is
 * IPv4-only, so IPv6 clients use the proxy.
 */
async function responders({ netns, outside }: TestHost) {
  const [local, neighbor] = [namedNetns("local", netns.path), namedNetns("neighbor", outside.path)];
  const who = async (calls: readonly (readonly [NamedNetns, string])[]) => {
    const found = new Set<string>();
    for (const [place, address] of calls)
      for (const protocol of protocols)
        found.add(
          await ask(place, { address, protocol }).then(taskOf, (error: unknown) =>
            /ECONNREFUSED/.test(String(error)) ? "refused" : String(error),
          ),
        );
    return [...found].join();
  };
  return {
    nat: await who([
      [neighbor, uplinkIps.ipv4],
      [local, "127.0.0.1"],
    ]),
    proxy: await who([
      [neighbor, uplinkIps.ipv6],
      [local, "::1"],
    ]),
  };
}

/** Runs `work` while a server unrelated to weft listens on the host port. */
function withIntruder({ netns }: TestHost, work: () => Promise<void>): Promise<void> {
  return withTaskServers(protocols, async (serve) => {
    await serve(namedNetns("intruder", netns.path), wildcard);
    await work();
  });
}

/** Runs `work` with a task on an overlay network and a function that publishes the task's port. */
function withTask(
  ports: readonly string[],
  work: (host: TestHost, publish: () => Promise<string>) => Promise<void>,
): Promise<void> {
  const run = (host: TestHost) =>
    withTaskServers(protocols, async (serve) => {
      const network = await host.controller.createNetwork("overlay", "net", {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.88.0.0/24" }] },
      });
      const endpoints = [{ network, ipv4Address: "10.88.0.9" }];
      const { key } = await host.controller.createSandbox("task", { ports, endpoints });
      await serve(namedNetns("task", key), wildcard);
      const meshPorts = protocols.map((protocol) => ({ protocol, hostPort: taskPort, port: taskPort }));
      const service = { ...webOn(network), vips: [parseAddress(vips.ipv4)], ports: meshPorts };
      await work(host, async () => {
        const problems = await host.controller.setServices([service]);
        await setWeight(host, "task", 1);
        return problems.map(({ error }) => String(error)).join("\n");
      });
    });
  return withHost(run, { overlay: overlayFacts(), selfRepair: true, tolerated: ["port-lost"], prepare });
}

/** Asserts that an intruder who binds the port during a restart receives no traffic on that port. */
async function assertKeepsPort(host: TestHost, owner: string, meanwhile: () => Promise<void>): Promise<void> {
  assert.deepEqual(await responders(host), { nat: "task", proxy: "task" });
  await host.controller.close();
  await withIntruder(host, async () => {
    await host.open();
    await meanwhile();
    assert.deepEqual(await responders(host), { nat: "task", proxy: "refused" });
    const drifts = (await host.controller.drift()).map(({ drift, usedBy }) => `${drift}: ${usedBy}`);
    assert.deepEqual([...new Set(drifts)], [`port-taken: ${owner}`]);
  });
  await until("weft has reclaimed the port", async () => (await host.controller.drift()).length === 0);
  await until(
    "weft has removed the reject rules",
    () => !/taken/.test(host.netns.exec("nft", "list", "tables")),
  );
  assert.deepEqual(await responders(host), { nat: "task", proxy: "task" });
}

test("a service keeps its published port when another process binds it during a restart", () =>
  withTask([], async (host, publish) => {
    assert.equal(await publish(), "");
    await assertKeepsPort(host, "service web", async () => {
      assert.match(await publish(), /another process is bound to 0\.0\.0\.0:80\/tcp/);
    });
    assert.equal(await publish(), "");
  }));

for (const addresses of [[""], [`${uplinkIps.ipv4}:`, `[${uplinkIps.ipv6}]:`, "127.0.0.1:", "[::1]:"]])
  test(`another process cannot steal a container port published on ${addresses.length === 1 ? "all" : "single"} addresses while weft restarts`, () =>
    withTask(
      addresses.flatMap((address) =>
        protocols.map((protocol) => `${address}${taskPort}:${taskPort}/${protocol}`),
      ),
      (host) => assertKeepsPort(host, "container task", async () => {}),
    ));

test("publishing a service does not take over a port that another process already uses", () =>
  withTask([], (host, publish) =>
    withIntruder(host, async () => {
      assert.match(await publish(), /address already in use/);
      await host.controller.close().then(() => host.open());
      assert.match(await publish(), /address already in use/);
      assert.deepEqual(await responders(host), { nat: "intruder", proxy: "intruder" });
    }),
  ));
