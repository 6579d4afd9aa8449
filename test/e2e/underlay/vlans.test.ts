import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import { runAll } from "../../../src/core/index.ts";
import { Controller, type Sandbox } from "../../../src/index.ts";
import { inNetns, openNetns, sys } from "../../../src/linux/kernel/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { Agent, agentCommand, agentProcessOf } from "../agent.ts";
import { addressesOf } from "../sandbox-addresses.ts";
import { linksIn } from "../test-host.ts";
import { mismatches, type ProbeParty } from "./reachability.ts";
import { bringUp, linkState } from "./wire.ts";

needsKernel("802.1Q", "ipvlan");

const hostNames = ["h1", "h2", "h3"] as const;
const vlans = [10, 20] as const;

/** Three weft hosts and two external machines, on one switch that trunks all VLANs. */
interface Site {
  readonly hosts: readonly { readonly netns: TestNetns; readonly controller: Controller }[];
  /** One external machine per VLAN. */
  readonly others: Readonly<Record<(typeof vlans)[number], TestNetns>>;
  /** Starts a network test agent, which is stopped when the test ends. */
  agentIn(netns: TestNetns | Sandbox): Promise<Agent>;
}

async function withSite(work: (site: Site) => Promise<void>): Promise<void> {
  await withNetns(["switch", ...hostNames, "o10", "o20"], async (all) => {
    const dir = mkdtempSync(join(realpathSync(tmpdir()), "weft-site-"));
    const controllers: Controller[] = [];
    const agents: Agent[] = [];
    all.switch.exec("ip", "link", "add", "sw", "type", "bridge", "mcast_snooping", "0");
    all.switch.exec("ip", "link", "set", "sw", "up");
    for (const name of [...hostNames, "o10", "o20"] as const) {
      const far = ["peer", "name", name, "netns", all.switch.path];
      all[name].exec("ip", "link", "add", "eth0", "type", "veth", ...far);
      all[name].exec("ip", "link", "set", "eth0", "up");
      all.switch.exec("ip", "link", "set", name, "master", "sw", "up");
    }
    for (const vlan of vlans) {
      const other = all[`o${vlan}`];
      other.exec("ip", "link", "add", "link", "eth0", "name", "tagged", "type", "vlan", "id", String(vlan));
      bringUp(other, "tagged", { ipv4: `10.0.${vlan}.250`, ipv6: `fd00:${vlan}::250` });
    }
    try {
      for (const name of hostNames)
        controllers.push(
          await Controller.open({ root: join(dir, name), hostNetns: all[name].path, selfRepair: false }),
        );
      const hosts = hostNames.flatMap((name, i) => {
        const controller = controllers[i];
        return controller === undefined ? [] : [{ netns: all[name], controller }];
      });
      await work({
        hosts,
        others: { 10: all.o10, 20: all.o20 },
        agentIn: async (where) => {
          const agent = await startAgent("path" in where ? where.path : where.key);
          agents.push(agent);
          return agent;
        },
      });
    } finally {
      await runAll("end of the site", [
        ...agents.map((agent) => () => agent.end()),
        ...controllers.map((controller) => () => controller.purge()),
        () => rmSync(dir, { recursive: true, force: true }),
      ]);
    }
    for (const name of hostNames) assert.deepEqual(linksIn(all[name]), ["eth0", "lo"]);
    for (const name of hostNames) assert.equal(linkState(all[name], "eth0").promiscuity, 0);
  });
}

async function startAgent(netnsPath: string): Promise<Agent> {
  const [program = "", ...args] = agentCommand;
  using netns = sys.own(openNetns(netnsPath));
  const child = inNetns(netns.fd, () => spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] }));
  return await Agent.start(agentProcessOf(child));
}

/** Returns a VLAN's subnets with the IP ranges that `host` allocates from. */
function subnetsOf(vlan: number, host: number) {
  return [
    { subnet: `10.0.${vlan}.0/24`, ipRange: `10.0.${vlan}.${host * 32}/27` },
    { subnet: `fd00:${vlan}::/64`, ipRange: `fd00:${vlan}::${host}:0/112` },
  ];
}

const drivers: readonly (readonly [string, Readonly<Record<string, string>>])[] = [
  ["macvlan", { macvlan_mode: "bridge" }],
  ["ipvlan", { ipvlan_mode: "l2" }],
];

suite("VLANs", () => {
  for (const [driver, mode] of drivers)
    test(`${driver} networks allow traffic within a VLAN across hosts, but not between VLANs`, () =>
      withSite(async ({ hosts, others, agentIn }) => {
        const parties: Record<string, ProbeParty> = {};
        const vlanOf = new Map<string, number>();
        for (const vlan of vlans) {
          const addresses = { ipv4: `10.0.${vlan}.250`, ipv6: `fd00:${vlan}::250` };
          parties[`other ${vlan}`] = { agent: await agentIn(others[vlan]), addresses };
          vlanOf.set(`other ${vlan}`, vlan);
          for (const [i, { controller }] of hosts.entries()) {
            const options = { parent: `eth0.${vlan}`, ...mode };
            const ipam = { subnets: subnetsOf(vlan, i + 1) };
            const network = await controller.createNetwork(driver, `v${vlan}`, { ipv6: true, ipam, options });
            const sandbox = await controller.createSandbox(`c${vlan}`, { endpoints: [{ network }] });
            const name = `${vlan} on host ${i}`;
            parties[name] = { agent: await agentIn(sandbox), addresses: await addressesOf(sandbox) };
            vlanOf.set(name, vlan);
            // Add on-link routes to the other VLAN, so that only VLAN isolation blocks the traffic.
            for (const other of vlans) if (other !== vlan) await addOnLinkRoutes(sandbox, other);
          }
        }
        const names = Object.keys(parties);
        const cases = names.flatMap((from) =>
          names.flatMap((to) =>
            from === to || (from.startsWith("other") && vlanOf.get(from) !== vlanOf.get(to))
              ? []
              : [[from, to, vlanOf.get(from) === vlanOf.get(to)] as const],
          ),
        );
        assert.ok(cases.some(([, , reached]) => !reached));
        assert.deepEqual(await mismatches(parties, cases), []);
        for (const { netns } of hosts) assert.deepEqual(linksIn(netns), ["eth0", "eth0.10", "eth0.20", "lo"]);
      }));

  test("creates VLAN sub-interfaces with no host addresses and with IPv6 disabled", () =>
    withSite(async ({ hosts: [host] }) => {
      assert.ok(host);
      await host.controller.createNetwork("macvlan", "v10", { options: { parent: "eth0.10" } });
      assert.equal(
        host.netns.exec("ip", "address", "show", "dev", "eth0.10", "scope", "link").includes("inet"),
        false,
      );
      assert.equal(
        host.netns.run(() => host.netns.exec("cat", "/proc/sys/net/ipv6/conf/eth0.10/disable_ipv6")).trim(),
        "1",
      );
    }));

  test("propagates a parent interface's new MTU to VLAN sub-interfaces and containers", () =>
    withSite(async ({ hosts: [host] }) => {
      assert.ok(host);
      const { controller, netns } = host;
      for (const vlan of vlans) {
        const network = await controller.createNetwork("macvlan", `v${vlan}`, {
          options: { parent: `eth0.${vlan}` },
        });
        await controller.createSandbox(`c${vlan}`, { endpoints: [{ network }] });
      }
      netns.exec("ip", "link", "set", "eth0", "mtu", "9000");
      const changed = (await controller.drift()).map(({ drift }) => drift);
      assert.deepEqual(changed, ["changed", "changed", "changed", "changed"]);
      assert.deepEqual(await controller.repair(), []);
      assert.deepEqual(await controller.drift(), []);
      for (const vlan of vlans) assert.equal(linkState(netns, `eth0.${vlan}`).mtu, 9000);
    }));
});

async function addOnLinkRoutes(sandbox: Sandbox, vlan: number): Promise<void> {
  using netns = sys.own(openNetns(sandbox.key));
  for (const subnet of [`10.0.${vlan}.0/24`, `fd00:${vlan}::/64`]) {
    const child = inNetns(netns.fd, () =>
      spawn("ip", ["route", "add", subnet, "dev", "eth0"], { stdio: "inherit" }),
    );
    await new Promise<void>((resolve) => child.once("exit", () => resolve()));
    assert.equal(child.exitCode, 0);
  }
}
