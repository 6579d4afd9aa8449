import assert from "node:assert/strict";
import { test } from "node:test";
import type { MacAddress } from "../../src/core/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import { frame, linkOf, packet, RawHost, RawLink, udp } from "../support/packets/index.ts";
import { families, labeled, labelsIn } from "./attack.ts";
import { setBridgeNetfilter } from "./attack-fixture.ts";
import {
  internetAddresses,
  type Lan,
  lanAddressesOf,
  lanNetwork,
  machineAddresses,
  uplink,
  withLan,
} from "./lan.ts";
import { addressesOf, type PlainAddresses } from "./sandbox-addresses.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost, outsideAddresses, setSysctl } from "./uplink.ts";

/** A datagram to send via the host: the sending link, the next-hop MAC and the IP addresses. */
interface Probe {
  readonly from: RawLink;
  readonly to: MacAddress;
  readonly source: PlainAddresses;
  readonly target: PlainAddresses;
}

/** Sets up a host with a LAN-bridged network, a NAT network, and an external host on another link. */
async function build({ hosts: [host], machine }: Lan, icc: string) {
  const { controller } = host;
  await joinToHost(host);
  const options = { [bridgeOption.parent]: uplink, [bridgeOption.icc]: icc };
  const lan = await controller.createNetwork("bridge", "lan", lanNetwork(0, options));
  const nat = await controller.createNetwork("bridge", "nat", {
    ipv6: true,
    options: { [bridgeOption.name]: "brnat" },
  });
  const onLan = await controller.createSandbox("onLan", {
    endpoints: [{ network: lan }],
    ports: ["8081:7777/udp", "8081:7777/tcp"],
  });
  const onNat = await controller.createSandbox("onNat", {
    endpoints: [{ network: nat }],
    ports: ["8080:7777/udp", "8080:7777/tcp"],
  });
  return {
    host,
    links: {
      onLan: RawLink.open(onLan.key, "eth0"),
      onNat: RawLink.open(onNat.key, "eth0"),
      machine: RawLink.open(machine.path, "eth0"),
      outside: RawLink.open(host.outside.path, "wire0"),
    },
    hostCapture: RawHost.open(host.netns.path),
    addresses: { onLan: await addressesOf(onLan), onNat: await addressesOf(onNat) },
    macs: {
      brnet: linkOf(host.netns.path, "brnet").mac,
      up0: linkOf(host.netns.path, "up0").mac,
    },
    onLan,
    onNat,
  };
}

type Fixture = Awaited<ReturnType<typeof build>>;

/** Sends each probe over IPv4 and IPv6, and returns which host or sandbox received which probe. */
async function sendProbes(
  fixture: Fixture,
  probes: Readonly<Record<string, Probe>>,
): Promise<readonly string[]> {
  const received = new Set<string>();
  const listen = () => {
    for (const [name, link] of Object.entries(fixture.links))
      for (const label of labelsIn(link.drain())) received.add(`${name} heard ${label}`);
    for (const label of labelsIn(fixture.hostCapture.drain())) received.add(`host heard ${label}`);
  };
  const host = lanAddressesOf(0);
  const control: Probe = {
    from: fixture.links.machine,
    to: fixture.macs.brnet,
    source: machineAddresses,
    target: host,
  };
  listen();
  received.clear();
  for (const [name, { from, to, source, target }] of Object.entries({ ...probes, control }))
    for (const family of families)
      from.send(
        frame(
          { from: from.mac, to },
          packet(
            { source: source[family], target: target[family] },
            udp(9, 9, labeled(`${name}, ${family}`)),
          ),
        ),
      );
  await until("the host has received the control packets", () => {
    listen();
    return families.every((family) => received.has(`host heard control, ${family}`));
  });
  return [...received].filter((line) => !line.includes("control")).sort();
}

/** Returns the probes that must be blocked and those that must pass, by name. */
function probes({ links, macs, addresses }: Fixture) {
  const host = lanAddressesOf(0);
  const byBridge = { from: links.onLan, to: macs.brnet };
  const byMachine = { from: links.machine, to: macs.brnet };
  const byWire = { from: links.outside, to: macs.up0 };
  return {
    refused: {
      "a sandbox as the internet to the host": { ...byBridge, source: internetAddresses, target: host },
      "a sandbox as another network's to the host": { ...byBridge, source: addresses.onNat, target: host },
      "a sandbox as the neighbor to the neighbor": {
        ...byBridge,
        source: outsideAddresses,
        target: outsideAddresses,
      },
      "a sandbox as the internet to the neighbor": {
        ...byBridge,
        source: internetAddresses,
        target: outsideAddresses,
      },
      "a sandbox to another network's": { ...byBridge, source: addresses.onLan, target: addresses.onNat },
      "the machine to another network's": { ...byMachine, source: machineAddresses, target: addresses.onNat },
      "the internet to another network's": {
        ...byMachine,
        source: internetAddresses,
        target: addresses.onNat,
      },
      // Forwarding was off until weft enabled it, so only traffic for weft's networks is forwarded.
      "the machine to the neighbor": { ...byMachine, source: machineAddresses, target: outsideAddresses },
      "the internet to the neighbor": { ...byMachine, source: internetAddresses, target: outsideAddresses },
      "the neighbor to a sandbox": { ...byWire, source: outsideAddresses, target: addresses.onLan },
      "the neighbor as another network's to the host": {
        ...byWire,
        source: addresses.onNat,
        target: hostAddresses,
      },
    } satisfies Record<string, Probe>,
    passed: {
      "the internet to the host": { ...byMachine, source: internetAddresses, target: host },
      // Depending on routing, LAN traffic may arrive on any host interface.
      "the machine by the wire to the host": { ...byWire, source: machineAddresses, target: hostAddresses },
    } satisfies Record<string, Probe>,
  };
}

for (const icc of ["true", "false"]) {
  test(`a network bridged to the LAN drops spoofed packets and attempts to route through the host (enable_icc=${icc})`, () =>
    withLan(async (lan) => {
      const fixture = await build(lan, icc);
      const { host } = fixture;
      try {
        // Disable rp_filter so that only weft's rules are under test.
        for (const link of ["all", "up0", "brnet"])
          setSysctl(host.netns, `net/ipv4/conf/${link}/rp_filter`, "0");
        for (const bridgeNetfilter of ["0", "1"] as const) {
          setBridgeNetfilter(host, bridgeNetfilter);
          const { refused, passed } = probes(fixture);
          assert.deepEqual(await sendProbes(fixture, refused), [], `br_netfilter ${bridgeNetfilter}`);
          const names = Object.keys(passed).flatMap((name) =>
            families.map((family) => `host heard ${name}, ${family}`),
          );
          // Ignore the ICMP port unreachable errors that go back to the sender.
          const received = (await sendProbes(fixture, passed)).filter((line) => line.startsWith("host"));
          assert.deepEqual(received, names.sort(), `br_netfilter ${bridgeNetfilter}`);
        }
        // A sandbox on the NAT network can reach the host's LAN address, but no other LAN machine.
        const [onNat, machine, hostAgent] = [
          await host.agent(fixture.onNat),
          await host.agent(lan.machine),
          await host.agent(host.netns),
        ];
        await host.agent(fixture.onLan);
        for (const family of families) {
          assert.ok(await onNat.unreached(machineAddresses[family]));
          assert.equal(await onNat.reach(lanAddressesOf(0)[family]), fixture.addresses.onNat[family]);
          await machine.reach(lanAddressesOf(0)[family], "tcp", 8080);
          await machine.reach(lanAddressesOf(0)[family], "udp", 8080);
          await machine.reach(lanAddressesOf(0)[family], "tcp", 8081);
          await machine.reach(lanAddressesOf(0)[family], "udp", 8081);
          assert.equal(await hostAgent.reach(machineAddresses[family]), lanAddressesOf(0)[family]);
        }
      } finally {
        fixture.hostCapture.close();
        await Promise.all(Object.values(fixture.links).map((link) => link.close()));
      }
    }));
}
