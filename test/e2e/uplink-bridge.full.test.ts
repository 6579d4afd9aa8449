import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { WeftError } from "../../src/core/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import type { Agent } from "./agent.ts";
import type { Protocol } from "./agent-protocol.ts";
import { families } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import {
  internetAddresses,
  type Lan,
  lanAddressesOf,
  lanNetwork,
  machineAddresses,
  routerAddresses,
  uplink,
  withLan,
} from "./lan.ts";
import { addressesOf, type PlainAddresses } from "./sandbox-addresses.ts";
import type { TestHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hasLinkLocal } from "./uplink.ts";

const protocols: readonly Protocol[] = ["tcp", "udp", "icmp"];

type Options = Readonly<Record<string, string>>;

/** The different ways to attach the LAN uplink to a host's bridge. */
const attachMethods: Readonly<
  Record<string, (host: TestHost, create: (options: Options) => Promise<unknown>) => Promise<unknown>>
> = {
  "with the parent option": (_host, create) => create({ [bridgeOption.parent]: uplink }),
  "by hand": async ({ netns }, create) => {
    await create({});
    netns.exec("ip", "link", "set", uplink, "master", "brnet");
    await until("weft detects the new port", () =>
      netns.exec("nft", "list", "tables").includes("bridge weft"),
    );
  },
  "manually in advance": ({ netns }, create) => {
    netns.exec("ip", "link", "add", "up3", "type", "bridge");
    netns.exec("ip", "link", "set", uplink, "master", "up3");
    return create({ [bridgeOption.name]: "up3" });
  },
};

interface Party {
  readonly name: string;
  readonly agent: Agent;
  readonly addresses: PlainAddresses;
}

/** Creates sandboxes on every host, and starts a test agent in each sandbox, host and machine. */
async function populate(lan: Lan, method: keyof typeof attachMethods, options: Options) {
  const sandboxes: Party[] = [];
  for (const [i, host] of lan.hosts.entries()) {
    const { controller } = host;
    await attachMethods[method]?.(host, (own) =>
      controller.createNetwork("bridge", "lan", lanNetwork(i, { ...options, ...own })),
    );
    for (const name of i === 0 ? ["first0", "second0"] : [`first${i}`]) {
      const network = controller.networks().find((one) => one.name === "lan");
      assert.ok(network);
      const sandbox = await controller.createSandbox(name, { endpoints: [{ network }] });
      sandboxes.push({ name, agent: await host.agent(sandbox), addresses: await addressesOf(sandbox) });
    }
  }
  const agentIn = lan.hosts[0].agent.bind(lan.hosts[0]);
  const others: readonly Party[] = [
    { name: "machine", agent: await agentIn(lan.machine), addresses: machineAddresses },
    { name: "internet", agent: await agentIn(lan.internet), addresses: internetAddresses },
  ];
  const hosts: Party[] = [];
  for (const [i, host] of lan.hosts.entries())
    hosts.push({ name: `host${i}`, agent: await host.agent(host.netns), addresses: lanAddressesOf(i) });
  return { sandboxes, others, hosts };
}

/** Probes with each protocol and family, and returns mismatches in reachability or source address. */
async function mismatches(from: Party, to: Party, reached: boolean): Promise<readonly string[]> {
  const probes = families.flatMap((family) => protocols.map((protocol) => ({ family, protocol })));
  const found = await Promise.all(
    probes.map(async ({ family, protocol }) => {
      const line = `${from.name} to ${to.name} by ${protocol} over ${family}`;
      if (!reached)
        return (await from.agent.unreached(to.addresses[family], protocol)) === undefined
          ? `${line}: reached`
          : "";
      const seen = await from.agent.reach(to.addresses[family], protocol).catch(String);
      return protocol === "icmp" || seen === from.addresses[family] ? "" : `${line}: ${seen}`;
    }),
  );
  return found.filter((line) => line !== "");
}

suite("bridge attached to a LAN", () => {
  for (const method of Object.keys(attachMethods)) {
    for (const icc of ["true", "false"]) {
      test(`puts sandboxes on the LAN when the uplink is attached ${method} (enable_icc=${icc})`, () =>
        withLan(async (lan) => {
          const { sandboxes, others, hosts } = await populate(lan, method, { [bridgeOption.icc]: icc });
          const [first, second] = sandboxes;
          const [machine, internet] = others;
          const [host0] = hosts;
          assert.ok(first && second && machine && internet && host0);
          const siblings = (a: Party, b: Party) => [a, b].every((one) => one === first || one === second);
          for (const bridgeNetfilter of ["0", "1"] as const) {
            for (const host of lan.hosts) setBridgeNetfilter(host, bridgeNetfilter);
            const found: (readonly string[])[] = [];
            for (const from of [...sandboxes, ...others])
              for (const to of [...sandboxes, ...others])
                if (from !== to)
                  found.push(await mismatches(from, to, icc === "true" || !siblings(from, to)));
            // The hosts' LAN addresses are reachable from the whole LAN.
            for (const from of [...sandboxes, machine])
              for (const to of hosts) found.push(await mismatches(from, to, true));
            for (const to of [...sandboxes, machine, ...hosts.slice(1)])
              found.push(await mismatches(host0, to, true));
            assert.deepEqual(found.flat(), [], `br_netfilter ${bridgeNetfilter}`);
          }
        }));
    }
  }

  test("rejects a gateway address that is already in use on the LAN", () =>
    withLan(async ({ hosts, router }) => {
      const [{ controller, netns }] = hosts;
      await until("duplicate address detection has finished", () => hasLinkLocal(netns, uplink));
      const before = netns.exec("ip", "-d", "address");
      const create = (over: Options, gateways: readonly (string | undefined)[]) => {
        const subnets = ["192.168.57.0/24", "fd57::/64"].map((subnet, i) => {
          const gateway = gateways[i];
          return gateway === undefined ? { subnet } : { subnet, gateway };
        });
        const options = { [bridgeOption.name]: "brnet", [bridgeOption.parent]: uplink, ...over };
        return controller.createNetwork("bridge", "lan", { ipv6: true, options, ipam: { subnets } });
      };
      const mac = /link\/ether (\S+)/.exec(router.exec("ip", "link", "show", "eth0"))?.[1];
      for (const [gateways, inUse] of [
        [[undefined, "fd57::11"], routerAddresses.ipv4],
        [["192.168.57.11", undefined], routerAddresses.ipv6],
        [["192.168.57.50", "fd57::11"], machineAddresses.ipv4],
      ] as const) {
        await assert.rejects(create({}, gateways), (error: WeftError) => {
          assert.equal(error.code, "ADDRESS_CONFLICT");
          assert.match(
            error.message,
            new RegExp(`^gateway address ${inUse} for network \\S+ is already in use`),
          );
          assert.ok(inUse === machineAddresses.ipv4 || error.message.includes(`by ${mac} on ${uplink}`));
          return true;
        });
        assert.equal(netns.exec("ip", "-d", "address"), before);
        assert.ok(!controller.networks().some(({ name }) => name === "lan"));
      }
      const unprobed = await create({ "weft.conflict_probe": "false" }, [undefined, undefined]);
      assert.match(netns.exec("ip", "address", "show", "brnet"), /192\.168\.57\.1\/24/);
      await unprobed.delete();
      await create({}, ["192.168.57.11", "fd57::11"]);
      assert.match(netns.exec("ip", "address", "show", "brnet"), /192\.168\.57\.11\/24/);
    }));
});
