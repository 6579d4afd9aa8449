import assert from "node:assert/strict";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import { fragmentAt, frame, packet, udp } from "../support/packets/index.ts";
import { type Attack, attack, attempts, families, labeled, type Target } from "./attack.ts";
import {
  type AttackFixture,
  attacks,
  loopbackPort,
  publishedPort,
  quietPort,
  targetPort,
} from "./attack-fixture.ts";
import { bridgeNameOf, linkLocalOf, type PlainAddresses } from "./sandbox-addresses.ts";
import { until } from "./until.ts";
import { farAddresses, hasLinkLocal, hostAddresses, outsideAddresses } from "./uplink.ts";

const loopbacks: Readonly<Record<string, PlainAddresses>> = {
  loopback: { ipv4: "127.0.0.1", ipv6: "::1" },
  "the resolver's loopback": { ipv4: "127.0.0.11", ipv6: "::ffff:127.0.0.11" },
  "another loopback": { ipv4: "127.8.8.8", ipv6: "::ffff:127.0.0.1" },
  "no address": { ipv4: "0.0.0.0", ipv6: "::" },
};

/** The port that each sandbox's NAT rules redirect DNS queries to. */
const resolverPort = 61_053;

function onEach(
  addresses: Readonly<Record<string, PlainAddresses>>,
  ports: readonly number[],
): Readonly<Record<string, Target>> {
  return Object.fromEntries(
    Object.entries(addresses).flatMap(([name, one]) =>
      ports.map((port) => [`${name}, port ${port}`, [one, port]] as const),
    ),
  );
}

attacks("a sandbox with raw sockets", {
  "cannot reach the host's loopback services": async (fixture) => {
    const targets = onEach(loopbacks, [quietPort, publishedPort, loopbackPort, 53, resolverPort]);
    const attacks = [
      ...attempts("the attacker", fixture.attacker, targets),
      ...attempts("the insider", fixture.insider, targets),
    ];
    assert.deepEqual(await fixture.arrivalsBothModes(() => attacks), []);
  },

  "cannot reach other networks' sandboxes or bridges": async (fixture) => {
    const { attacker, victim, insider, networks, host } = fixture;
    const targets = onEach(
      {
        "the victim": victim.addresses,
        "the insider": insider.addresses,
        "the victim's bridge": victim.gateways,
        "the insider's bridge": insider.gateways,
      },
      [quietPort, targetPort, targetPort + 1, loopbackPort, resolverPort],
    );
    assert.deepEqual(await fixture.arrivalsBothModes(() => attempts("the attacker", attacker, targets)), []);

    for (const network of [networks.red, networks.blue])
      await until("the bridge has its link-local address", () =>
        hasLinkLocal(host.netns, bridgeNameOf(network)),
      );
    const otherBridge = linkLocalOf(host.netns, bridgeNameOf(networks.blue));
    const route = { source: attacker.addresses.ipv6, target: otherBridge };
    assert.deepEqual(
      await fixture.arrivals([
        attack(attacker, route, udp(1, quietPort, labeled("to a link-local address"))),
      ]),
      [],
    );
    const ownBridge = { ...route, target: linkLocalOf(host.netns, bridgeNameOf(networks.red)) };
    await fixture.arrives(
      "host",
      attack(attacker, ownBridge, udp(1, quietPort, labeled("to its own bridge"))),
    );
  },

  "reaches published ports via any host address, including bridge addresses": async (fixture) => {
    const { attacker, victim, insider } = fixture;
    const targets = {
      hostAddresses,
      own: attacker.gateways,
      its: victim.gateways,
      inner: insider.gateways,
    };
    for (const one of attempts("the attacker", attacker, onEach(targets, [publishedPort])))
      if (one.frame.includes("<<udp") || one.frame.includes("<<tcp syn"))
        await fixture.arrives("victim", one);
  },

  "can reach only its own bridge from an internal network": async (fixture) => {
    const { insider } = fixture;
    const atItsBridge = onEach({ "its own bridge": insider.gateways }, [publishedPort, loopbackPort]);
    const make = () => [
      ...everywhere(fixture),
      // Pinging the network's own bridge is allowed.
      ...attempts("the insider", insider, atItsBridge).filter(({ frame }) => !frame.includes("<<ping")),
      ...inFragments(fixture),
    ];
    assert.deepEqual(await fixture.arrivalsBothModes(make), []);
  },
});

attacks(
  "a sandbox on an isolated network",
  {
    "cannot reach anything outside its network": async (fixture) => {
      const bridge = bridgeNameOf(fixture.networks.inner);
      assert.equal(
        fixture.host.netns.exec("ip", "-br", "address", "show", "dev", bridge).split(/\s+/)[2],
        "",
      );
      assert.deepEqual(await fixture.arrivalsBothModes(() => everywhere(fixture)), []);
    },
  },
  {
    inner: {
      options: { [bridgeOption.gatewayModeIpv4]: "isolated", [bridgeOption.gatewayModeIpv6]: "isolated" },
    },
  },
);

/** Builds packets from the internal network to every destination outside it. */
function everywhere(fixture: AttackFixture): readonly Attack[] {
  const { attacker, victim, insider } = fixture;
  const destinations = {
    "the attacker": attacker.addresses,
    "the victim": victim.addresses,
    "the attacker's bridge": attacker.gateways,
    "the victim's bridge": victim.gateways,
    "the host": hostAddresses,
    "the neighbor": outsideAddresses,
    "a remote host": farAddresses,
  };
  const ports = [quietPort, targetPort, publishedPort, loopbackPort, 53];
  return [...attempts("the insider", insider, onEach(destinations, ports)), ...broadcasts(fixture)];
}

/** Builds directed broadcasts from the internal network to other subnets. */
function broadcasts({ insider, victim }: AttackFixture): readonly Attack[] {
  const last = (address: string) => address.replace(/\d+$/, "255");
  return [hostAddresses.ipv4, victim.gateways.ipv4].map((address) =>
    attack(
      insider,
      { source: insider.addresses.ipv4, target: last(address) },
      udp(1, quietPort, labeled(`to all near ${address}`)),
    ),
  );
}

/** Builds fragmented packets addressed to the published port. */
function inFragments({ insider }: AttackFixture): readonly Attack[] {
  return families.flatMap((family) => {
    const route = { source: insider.addresses[family], target: insider.gateways[family] };
    const message = udp(1, publishedPort, labeled(`in fragments over ${family}`).padStart(64, "-"));
    return fragmentAt(packet(route, message), 8).map((part) => ({
      from: insider,
      frame: frame({ from: insider.link.mac, to: insider.hostMac }, part),
    }));
  });
}
