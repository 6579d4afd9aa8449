import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { docker29Rules } from "../support/peers/docker-nftables.ts";
import type { Agent } from "./agent.ts";
import { agentPort } from "./agent-protocol.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost, outsideAddresses, routeTo } from "./uplink.ts";

/** The host's address on a third-party bridge, and the address of a machine attached to it. */
const [gateway, behind] = ["172.30.0.1", "172.30.0.2"];
/** The ports published by weft and by the third party. */
const [weftPort, otherPort] = [8080, 8090];

interface Fixture {
  readonly host: TestHost;
  /** An agent in a weft sandbox. */
  readonly box: Agent;
  /** An agent behind the third-party bridge. */
  readonly other: Agent;
  /** Runs a shell command on the host. */
  sh(line: string): string;
}

/** Runs `work` on a host with third-party firewall rules and a third-party bridge. */
function withOtherBridge(
  firewall: string,
  bridge: string,
  work: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const prepare = async ({ netns }: TestHost) => void netns.exec("sh", "-ec", firewall);
  const run = async (host: TestHost) => {
    const { controller, netns, far } = host;
    const sh = (line: string) => netns.exec("sh", "-ec", line);
    const endpoints = [{ network: await controller.createNetwork("bridge", "net") }];
    const sandbox = await controller.createSandbox("box", {
      ports: [`${weftPort}:${agentPort}`],
      endpoints,
    });
    sh(`ip link add ${bridge} up type bridge
      ip address add ${gateway}/24 dev ${bridge}
      ip link add port0 up master ${bridge} type veth peer name eth0 netns ${far.path}
      iptables -t nat -A PREROUTING -p tcp --dport ${otherPort} -j DNAT --to ${behind}:${agentPort}`);
    far.exec("sh", "-ec", `ip address add ${behind}/24 dev eth0; ip link set eth0 up`);
    const [box, other] = await Promise.all([host.agent(sandbox), host.agent(far)]);
    await work({ host, box, other, sh });
    await controller.purge();
    sh(`ip link delete port0; ip link delete ${bridge}; nft flush ruleset`);
  };
  return withHost(run, { selfRepair: true, prepare });
}

const dropPolicy = "iptables -P FORWARD DROP";

suite("coexistence with third-party bridges", { concurrency: true }, () => {
  test("does not let sandboxes bypass a FORWARD DROP policy to reach docker0", () =>
    withOtherBridge(dropPolicy, "docker0", async ({ box, other }) => {
      await box.reach(gateway, "tcp", otherPort);
      await other.reach(gateway, "tcp", weftPort);
      assert.equal(await box.unreached(behind), "timeout");
    }));

  test("an admin's iptables REJECT rule blocks container traffic through the host's LAN bridge", () =>
    withOtherBridge(dropPolicy, "br0", async ({ host, box, sh }) => {
      sh(`ip route add default via ${behind}`);
      await until("weft detects the uplink", () => sh("nft list set inet weft uplinks").includes('"br0"'));
      await box.reach(behind);
      sh(`iptables -A FORWARD -d ${behind} -j REJECT`);
      await until("weft's rule is last again", () => /ACCEPT\s*$/.test(sh("iptables -S FORWARD")));
      assert.notEqual(await box.unreached(behind), undefined);
      assert.deepEqual(await host.controller.drift(), []);
    }));

  test("only published ports are reachable on docker_gwbridge, even without a firewall", () =>
    withOtherBridge("", "docker_gwbridge", async ({ box, other }) => {
      assert.equal(await box.reach(gateway, "tcp", otherPort), gateway);
      await other.reach(gateway, "tcp", weftPort);
      assert.equal(await box.unreached(behind), "timeout");
    }));

  test("blocks direct access to containers on docker0 when Docker sets no FORWARD DROP policy", () =>
    withOtherBridge("iptables -N DOCKER", "docker0", async ({ host, box, other, sh }) => {
      await joinToHost(host);
      routeTo(host, "172.30.0.0/24");
      host.far.exec("ip", "route", "add", "default", "via", gateway);
      const outside = await host.agent(host.outside);
      sh("iptables -A FORWARD -o docker0 -j ACCEPT");
      for (const client of [box, outside]) await client.reach(behind);
      sh("iptables -I FORWARD -o docker0 -j DOCKER");
      await until("weft detects the bridge", () =>
        sh("nft list set inet weft dockers").includes('"docker0"'),
      );
      assert.deepEqual(await Promise.all([box, outside].map((client) => client.unreached(behind))), [
        "timeout",
        "timeout",
      ]);
      await box.reach(gateway, "tcp", otherPort);
      await outside.reach(hostAddresses.ipv4, "tcp", otherPort);
      await other.reach(outsideAddresses.ipv4);
    }));

  test("weft containers cannot reach Docker 29's internal networks", () =>
    withOtherBridge(
      `nft '${docker29Rules([{ bridge: "br-in", internal: true }])}'`,
      "br-in",
      async ({ box, sh }) => {
        assert.doesNotMatch(sh("nft list table ip docker-bridges"), /mark/);
        assert.equal(await box.unreached(behind), "timeout");
        sh("nft delete table ip docker-bridges");
        await box.reach(behind);
      },
    ));
});
