import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { Network, NetworkOptions } from "../../src/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import { linkOf, RawLink, udp } from "../support/packets/index.ts";
import { attack, families, labeled, labelsIn, type Station } from "./attack.ts";
import { quietPort } from "./attack-fixture.ts";
import {
  addressesOf,
  bridgeNameOf,
  gatewaysOf,
  type PlainAddresses,
  subnetsOf,
} from "./sandbox-addresses.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost, outsideAddresses, routeTo } from "./uplink.ts";

/** The sandbox's UDP source port. It is not published. */
const sourcePort = 5000;

/** Case name, network options, and the addresses that the external host replies to. */
const table: readonly (readonly [
  string,
  NetworkOptions,
  repliesTo: (sandbox: PlainAddresses) => PlainAddresses,
])[] = [
  ["masqueraded", {}, () => hostAddresses],
  ["not masqueraded", { options: { [bridgeOption.masquerade]: "false" } }, (sandbox) => sandbox],
];

/** Creates a sandbox with fixed addresses, so that every call reuses the same ones. */
async function station(host: TestHost, network: Network, name: string) {
  const sandbox = await host.controller.createSandbox(name, {
    endpoints: [{ network, ipv4Address: "10.9.0.9", ipv6Address: "fd00:9::9" }],
  });
  const link = RawLink.open(sandbox.key, "eth0");
  const hostMac = linkOf(host.netns.path, bridgeNameOf(network)).mac;
  const addresses = await addressesOf(sandbox);
  return { sandbox, link, hostMac, addresses, gateways: gatewaysOf(network) };
}

/** Waits for a packet tagged `label` over both IPv4 and IPv6. Returns all labels received. */
async function receiveUntil({ link }: Station, label: string): Promise<readonly string[]> {
  const received: string[] = [];
  await until(
    `${label} arrives`,
    () => {
      received.push(...labelsIn(link.drain()));
      return families.every((family) => received.includes(`${label} ${family}`));
    },
    () => received.join(", "),
  );
  return received;
}

suite("address reuse", () => {
  for (const [name, options, replyTo] of table) {
    test(`replies meant for a deleted container do not reach a new container with the same IP (${name})`, () =>
      withHost(async (host) => {
        await joinToHost(host);
        const network = await host.controller.createNetwork("bridge", "net", {
          ipv6: true,
          ipam: { subnets: [{ subnet: "10.9.0.0/24" }, { subnet: "fd00:9::/64" }] },
          ...options,
        });
        for (const subnet of subnetsOf(network)) routeTo(host, subnet);
        const neighbor: Station = {
          link: RawLink.open(host.outside.path, "wire0"),
          addresses: outsideAddresses,
          hostMac: linkOf(host.netns.path, "up0").mac,
          gateways: hostAddresses,
        };
        const send = (from: Station, port: number, label: string) => {
          for (const family of families) {
            const route = { source: from.addresses[family], target: outsideAddresses[family] };
            from.link.send(attack(from, route, udp(port, quietPort, labeled(`${label} ${family}`))).frame);
          }
        };
        const reply = (to: Station, port: number, label: string) => {
          for (const family of families) {
            const route = { source: outsideAddresses[family], target: replyTo(to.addresses)[family] };
            const message = udp(quietPort, port, labeled(`${label} ${family}`));
            neighbor.link.send(attack(neighbor, route, message).frame);
          }
        };
        try {
          const first = await station(host, network, "first");
          try {
            send(first, sourcePort, "question");
            await receiveUntil(neighbor, "question");
            reply(first, sourcePort, "answer");
            await receiveUntil(first, "answer");
          } finally {
            first.link.close();
          }
          await first.sandbox.delete();
          await host.controller.idle();
          const next = await station(host, network, "next");
          try {
            assert.deepEqual(next.addresses, first.addresses);
            // The new sandbox's own reply is sent last, so any leaked packet would arrive before it.
            send(next, sourcePort + 1, "its question");
            await receiveUntil(neighbor, "its question");
            reply(next, sourcePort, "late");
            reply(next, sourcePort + 1, "its answer");
            const received = await receiveUntil(next, "its answer");
            assert.deepEqual(
              received.filter((label) => label.startsWith("late")),
              [],
            );
          } finally {
            next.link.close();
          }
        } finally {
          neighbor.link.close();
        }
      }));
  }
});
