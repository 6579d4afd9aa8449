import assert from "node:assert/strict";
import { test } from "node:test";
import { macFromIpv4, nodeMac, parseIpv4 } from "../../src/core/index.ts";
import { overlayOption } from "../../src/network/drivers/index.ts";
import { namedNetns } from "../support/named-netns.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { broadcastMac, frame, linkOf, packet, RawHost, RawLink, udp } from "../support/packets/index.ts";
import { runProgram } from "../support/peers/programs.ts";
import { everyMessage, families, labeled, labelsIn } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import {
  neighborAddresses,
  type OverlayFixture,
  sandboxOf,
  underlayOf,
  withOverlay,
} from "./overlay-fixture.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";
import { ask } from "./services/flow-client.ts";
import { hostPort, publish } from "./services/mesh-fixture.ts";
import { taskOf, withTaskServers } from "./services/task-servers.ts";
import { until } from "./until.ts";

needsKernel("vxlan", "nftables bridge");

const protocols = ["tcp", "udp"] as const;
const macOf = ({ ipv4 }: PlainAddresses) => macFromIpv4(parseIpv4(ipv4));
/** Addresses of the service task and of a second sandbox, both on host 3. */
const [task, sibling] = [sandboxOf(3), sandboxOf(4)];

/** A sandbox that attacks the task, and the host it runs on. */
interface Attacker {
  readonly key: string;
  readonly addresses: PlainAddresses;
  readonly host: 1 | 3;
}

test("with inter-container communication disabled, overlay containers reach each other only through published ports", (t) =>
  withOverlay(
    "ipv4",
    (fixture) =>
      withTaskServers(protocols, async (serve) => {
        const [one, , three] = fixture.hosts;
        const { key } = await three.host.controller.createSandbox("sibling", {
          endpoints: [{ network: three.network, ipv4Address: sibling.ipv4, ipv6Address: sibling.ipv6 }],
        });
        const attackers: readonly Attacker[] = [
          { key, addresses: sibling, host: 3 },
          { key: one.sandbox.key, addresses: sandboxOf(1), host: 1 },
        ];
        await serve(namedNetns("task", three.sandbox.key), task);
        await publish(fixture, protocols);

        for (const value of ["0", "1"] as const) {
          for (const { host } of fixture.hosts) setBridgeNetfilter(host, value);
          await t.test(`every client can reach the published port (br_netfilter=${value})`, () =>
            assertPortReachable(fixture, attackers),
          );
          await t.test(`drops direct traffic between containers (br_netfilter=${value})`, async () => {
            for (const attacker of attackers) assert.deepEqual(await receivedFrom(fixture, attacker), []);
          });
        }
        await t.test(
          "container and service names do not resolve when inter-container communication is disabled",
          async () => {
            for (const name of ["web", "tasks.web", "box", "box1.net"])
              assert.equal(await runProgram(key, "dig", ["+short", "@127.0.0.11", name]), "");
          },
        );
        for (const { host } of fixture.hosts) assert.deepEqual(await host.controller.drift(), []);
      }),
    { [overlayOption.icc]: "false" },
  ));

async function assertPortReachable({ hosts, neighbor }: OverlayFixture, attackers: readonly Attacker[]) {
  const calls = [
    ...[1, 3].map((host) => ({ client: neighbor, host })),
    ...[1, 3].flatMap((host) =>
      [...attackers, hosts[2].sandbox].map(({ key }) => ({ client: namedNetns(key, key), host })),
    ),
    ...([1, 3] as const).map((host) => ({ client: hosts[host === 1 ? 0 : 2].host.netns, host })),
  ];
  for (const { client, host } of calls)
    for (const family of families)
      for (const protocol of protocols) {
        const call = { protocol, address: underlayOf(host)[family], port: hostPort };
        assert.equal(taskOf(await ask(client, call)), "task");
      }
}

/** Sends UDP, TCP and ICMP packets to the task by every route. Returns the labels of those received. */
async function receivedFrom({ hosts }: OverlayFixture, attacker: Attacker): Promise<readonly string[]> {
  const { host, sandbox } = hosts[attacker.host === 1 ? 0 : 2];
  const port = `veth${(attacker.host === 1 ? sandbox : host.controller.sandbox("sibling")).endpoints()[0]?.id.slice(0, 11)}`;
  const hops = {
    directly: macOf(task),
    "by broadcast": broadcastMac,
    "through the own host": nodeMac(attacker.host),
    "through the task's host": nodeMac(3),
    "through the bridge's port": linkOf(host.netns.path, port).mac,
  };
  const sources = { itself: attacker.addresses, "an outsider": neighborAddresses, another: sandboxOf(2) };
  const [link, capture] = [RawLink.open(attacker.key, "eth0"), RawHost.open(hosts[2].sandbox.key)];
  try {
    for (const family of families)
      for (const [path, to] of Object.entries(hops))
        for (const [name, source] of Object.entries(sources))
          for (const [kind, message] of Object.entries(everyMessage(family, 9))) {
            const route = { source: source[family], target: task[family] };
            link.send(
              frame({ from: link.mac, to }, packet(route, message(`${kind} ${path} as ${name}, ${family}`))),
            );
          }
    // Spoofing must also fail on the published port, or the task would reply to the spoofed sandbox.
    for (const family of families) {
      const route = { source: sandboxOf(2)[family], target: underlayOf(attacker.host)[family] };
      const forged = packet(route, udp(20_001, hostPort, labeled(`to the port as another, ${family}`)));
      link.send(frame({ from: link.mac, to: nodeMac(attacker.host) }, forged));
    }
    // Send a sentinel last, over the same links, to show that the other packets were processed.
    const toPort = { source: attacker.addresses.ipv4, target: underlayOf(attacker.host).ipv4 };
    const last = packet(toPort, udp(20_000, hostPort, labeled("last")));
    link.send(frame({ from: link.mac, to: nodeMac(attacker.host) }, last));
    const received: string[] = [];
    await until(
      "the sentinel packet arrives",
      () => received.push(...labelsIn(capture.drain())) > 0 && received.includes("last"),
    );
    return received.filter((label) => label !== "last");
  } finally {
    capture.close();
    await link.close();
  }
}
