import assert from "node:assert/strict";
import type { MacAddress } from "../../src/core/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import {
  allNodes,
  arp,
  arpReplySender,
  broadcastMac,
  fragmentAt,
  frame,
  packet,
  RawHost,
  udp,
} from "../support/packets/index.ts";
import { type Attack, attempts, everyMessage, families, labeled, labelsIn } from "./attack.ts";
import { type AttackFixture, attacks, setBridgeNetfilter, targetPort } from "./attack-fixture.ts";
import { until } from "./until.ts";
import { hostAddresses } from "./uplink.ts";

/** The port that each sandbox's resolver listens on, at 127.0.0.11. */
const resolverPort = 61_053;
const iccDisabled = { network: { options: { [bridgeOption.icc]: "false" } } };

/** Destination of a frame sent across the bridge. `target` defaults to the other sandbox's IP. */
interface Destination {
  readonly to: MacAddress;
  readonly target?: string;
  readonly port?: number;
}

/** Builds UDP, TCP and ICMP frames that the attacker sends directly across the bridge. */
function bridged(
  { attacker, accomplice }: AttackFixture,
  how: string,
  { to, target, port = targetPort }: Destination,
): readonly Attack[] {
  return families.flatMap((family) => {
    const route = { source: attacker.addresses[family], target: target ?? accomplice.addresses[family] };
    if (route.source.includes(":") !== route.target.includes(":")) return []; // wrong family
    return Object.entries(everyMessage(family, port)).map(([name, message]) => ({
      from: attacker,
      frame: frame({ from: attacker.link.mac, to }, packet(route, message(`${name} ${how} over ${family}`))),
    }));
  });
}

/** Builds packets for every possible path between two sandboxes on the same bridge. */
function allPaths(fixture: AttackFixture): readonly Attack[] {
  const { attacker, accomplice } = fixture;
  const directedBroadcast = accomplice.addresses.ipv4.replace(/\d+$/, "255");
  return [
    ...bridged(fixture, "to its link address", { to: accomplice.link.mac }),
    ...bridged(fixture, "broadcast", { to: broadcastMac }),
    ...bridged(fixture, "to all in its subnet", { to: broadcastMac, target: directedBroadcast }),
    ...bridged(fixture, "to all nodes", { to: allNodes.mac, target: allNodes.address }),
    ...attempts("the attacker", attacker, {
      "its sibling by the gateway": [accomplice.addresses, targetPort],
      "all in its subnet by the gateway": [
        { ipv4: directedBroadcast, ipv6: accomplice.addresses.ipv6 },
        targetPort,
      ],
    }),
    ...attempts(
      "the attacker",
      attacker,
      { "its sibling by the gateway": [accomplice.addresses, targetPort] },
      { "its sibling": accomplice.addresses, "the gateway": attacker.gateways, "the host": hostAddresses },
    ),
    ...families.flatMap((family) => {
      const route = { source: attacker.addresses[family], target: accomplice.addresses[family] };
      const message = udp(1, targetPort, labeled(`fragments over ${family}`));
      return fragmentAt(packet(route, message), 8).flatMap((part) =>
        [attacker.hostMac, accomplice.link.mac].map((to) => ({
          from: attacker,
          frame: frame({ from: attacker.link.mac, to }, part),
        })),
      );
    }),
  ];
}

attacks(
  "a sandbox on a network with icc disabled",
  {
    "cannot reach other sandboxes on its network": async (fixture) => {
      const { attacker, accomplice } = fixture;
      const arrived = await fixture.arrivalsBothModes(() => allPaths(fixture));
      // Broadcast and multicast traffic also reaches the host.
      assert.deepEqual(
        arrived.filter((line) => !line.startsWith("host")),
        [],
      );
      const hop = { from: attacker.link.mac, to: broadcastMac };
      // The gateway's reply is the control. A reply from the sibling would arrive before it.
      for (const target of [accomplice.addresses.ipv4, attacker.gateways.ipv4])
        attacker.link.send(arp(hop, { operation: "request", sender: attacker.addresses.ipv4, target }));
      const replies: string[] = [];
      await until("the gateway replies", () => {
        replies.push(...attacker.link.drain().flatMap((received) => arpReplySender(received) ?? []));
        return replies.includes(attacker.gateways.ipv4);
      });
      assert.ok(!replies.includes(accomplice.addresses.ipv4));
    },

    "can reach published ports on its own network via the host's addresses": async ({
      host,
      networks,
      sandboxes,
      attacker,
    }) => {
      const server = await host.controller.createSandbox("server", {
        ports: ["8090:7777", "8090:7777/udp"],
        endpoints: [{ network: networks.red }],
      });
      const clients = [await host.agent(server), await host.agent(sandboxes.attacker)];
      for (const bridgeNetfilter of ["0", "1"] as const) {
        setBridgeNetfilter(host, bridgeNetfilter);
        const addresses = families.flatMap((family) => [hostAddresses[family], attacker.gateways[family]]);
        const tries = addresses.flatMap((address) =>
          clients.flatMap((client) =>
            (["tcp", "udp"] as const).map((protocol) => client.reach(address, protocol, 8090)),
          ),
        );
        await Promise.all(tries);
      }
    },
  },
  iccDisabled,
);

attacks("a sandbox on a network with icc enabled", {
  "reaches sandboxes on its network without leaking traffic to other networks": async (fixture) => {
    const arrived = await fixture.arrivals(allPaths(fixture));
    const viaGateway = "udp of the attacker as itself to its sibling by the gateway";
    for (const family of families)
      for (const how of ["udp to its link address", "udp broadcast", viaGateway])
        assert.ok(arrived.includes(`accomplice heard ${how} over ${family}`), `${how} over ${family}`);
    assert.deepEqual(
      arrived.filter((line) => /^(victim|insider|outside)/.test(line)),
      [],
    );
  },

  "cannot reach another sandbox's resolver": async (fixture) => {
    const { accomplice, sandboxes } = fixture;
    const capture = RawHost.open(sandboxes.accomplice.key);
    const { mac: to } = accomplice.link;
    const name = "to the resolver's own address";
    try {
      for (const { from, frame } of bridged(fixture, name, { to, target: "127.0.0.11", port: resolverPort }))
        from.link.send(frame);
      const arrived: string[] = [];
      for (const { from, frame } of bridged(fixture, "after it", { to })) from.link.send(frame);
      await until("the sibling receives the control packet", () => {
        arrived.push(...labelsIn(capture.drain()));
        return arrived.includes("udp after it over ipv6");
      });
      assert.deepEqual(
        arrived.filter((label) => label.includes(name)),
        [],
      );
    } finally {
      capture.close();
    }
    const client = await fixture.host.agent(sandboxes.attacker);
    for (const protocol of ["tcp", "udp"] as const) {
      const error = await client.unreached(accomplice.addresses.ipv4, protocol, resolverPort);
      assert.equal(error, "ECONNREFUSED");
    }
  },
});
