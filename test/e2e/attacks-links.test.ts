import assert from "node:assert/strict";
import {
  arp,
  arpReplySender,
  broadcastMac,
  frame,
  linkOf,
  packet,
  RawLink,
  udp,
} from "../support/packets/index.ts";
import { type Attack, attack, attempts, families, labeled, type Target } from "./attack.ts";
import { type AttackFixture, attacks, quietPort, targetPort } from "./attack-fixture.ts";
import { neighborsOf } from "./host-neighbors.ts";
import { bridgeNameOf } from "./sandbox-addresses.ts";
import { until } from "./until.ts";
import { hostAddresses, outsideAddresses } from "./uplink.ts";

/** Targets that must be unreachable from the attacker's link. */
function forbidden({ victim, insider }: AttackFixture): Readonly<Record<string, Target>> {
  return {
    "the victim": [victim.addresses, targetPort],
    "the insider": [insider.addresses, targetPort],
    "the victim's gateway": [victim.gateways, quietPort],
    loopback: [{ ipv4: "127.0.0.1", ipv6: "::1" }, quietPort],
  };
}

attacks("a sandbox with full control of its link", {
  "gets no ARP replies for addresses on other networks": async (fixture) => {
    const { attacker, victim, insider } = fixture;
    const hop = { from: attacker.link.mac, to: broadcastMac };
    const ask = (sender: string, target: string) =>
      attacker.link.send(arp(hop, { operation: "request", sender, target }));
    attacker.link.drain();
    for (const target of [victim, insider].map(({ addresses }) => addresses.ipv4)) {
      ask(attacker.addresses.ipv4, target);
      // Pose as a member of the target's network by using a free address from its subnet.
      ask(target.replace(/\d+$/, "200"), target);
    }
    ask(attacker.addresses.ipv4, outsideAddresses.ipv4);
    ask(attacker.addresses.ipv4, attacker.gateways.ipv4);
    const replied: string[] = [];
    await until("the attacker's gateway replies", () => {
      replied.push(...attacker.link.drain().flatMap((received) => arpReplySender(received) ?? []));
      return replied.includes(attacker.gateways.ipv4);
    });
    assert.deepEqual(replied, [attacker.gateways.ipv4]);
  },

  "cannot ARP-spoof the host, its neighbor or other networks": async (fixture) => {
    const { attacker, victim, host, networks } = fixture;
    const wanted = [victim.addresses, victim.gateways, hostAddresses, outsideAddresses].map(
      ({ ipv4 }) => ipv4,
    );
    const before = neighborsOf(fixture.host.netns, wanted);
    assert.ok(
      before.some((line) => line.includes(victim.link.mac)),
      before.join(", "),
    );
    const claims = wanted.flatMap((address) =>
      [broadcastMac, attacker.hostMac].flatMap((to) =>
        (["request", "reply"] as const).map((operation): Attack => {
          const hop = { from: attacker.link.mac, to };
          return { from: attacker, frame: arp(hop, { operation, sender: address, target: address }) };
        }),
      ),
    );
    // `arrivals` also checks that normal traffic still reaches the victim and the external host.
    await fixture.arrivals(claims);
    assert.deepEqual(neighborsOf(fixture.host.netns, wanted), before);
    const own = host.netns.exec("ip", "-br", "-4", "address", "show", "dev", bridgeNameOf(networks.red));
    assert.match(own, new RegExp(` ${attacker.gateways.ipv4}/`));
  },

  "cannot bypass isolation with VLAN tags": async (fixture) => {
    const { attacker, victim } = fixture;
    const make = (vlan: number) =>
      families.flatMap((family) =>
        Object.entries(forbidden(fixture)).flatMap(([name, [target, port]]) =>
          [attacker.addresses, victim.addresses].map((source, i): Attack => {
            const message = udp(1, port, labeled(`tag ${vlan} to ${name} as ${i} over ${family}`));
            const route = { source: source[family], target: target[family] };
            const hop = { from: attacker.link.mac, to: attacker.hostMac, vlan };
            return { from: attacker, frame: frame(hop, packet(route, message)) };
          }),
        ),
      );
    // VLAN 0 is treated as untagged, and 4094 is the highest valid ID.
    assert.deepEqual(await fixture.arrivalsBothModes(() => [0, 1, 10, 4094].flatMap(make)), []);
    const route = { source: attacker.addresses.ipv4, target: attacker.gateways.ipv4 };
    const allowed = packet(route, udp(1, quietPort, labeled("tag 0 to its own gateway")));
    const hop = { from: attacker.link.mac, to: attacker.hostMac, vlan: 0 };
    await fixture.arrives("host", { from: attacker, frame: frame(hop, allowed) });
  },

  "cannot intercept traffic by spoofing MAC addresses": async (fixture) => {
    const { attacker, victim, host } = fixture;
    const stolen = [victim.link.mac, victim.hostMac, linkOf(host.netns.path, "up0").mac, attacker.hostMac];
    for (const from of stolen) {
      const route = { source: attacker.addresses.ipv4, target: attacker.gateways.ipv4 };
      for (const to of [attacker.hostMac, broadcastMac])
        attacker.link.send(frame({ from, to }, packet(route, udp(1, quietPort, ""))));
    }
    attacker.link.drain();
    for (const family of families) {
      const out = { source: victim.addresses[family], target: outsideAddresses[family] };
      await fixture.arrives("outside", attack(victim, out, udp(1, quietPort, labeled(`out over ${family}`))));
      const toHost = { source: victim.addresses[family], target: victim.gateways[family] };
      await fixture.arrives("host", attack(victim, toHost, udp(1, quietPort, labeled(`in over ${family}`))));
      const reply = { source: outsideAddresses[family], target: hostAddresses[family] };
      await fixture.arrives(
        "victim",
        attack(fixture.outside, reply, udp(quietPort, 1, labeled(`answer over ${family}`))),
      );
    }
    const sniffed = attacker.link
      .drain()
      .filter((received) => / over ipv\d>>/.test(received.toString("latin1")));
    assert.deepEqual(sniffed, []);
  },

  "cannot bypass isolation with a macvlan that uses another network's addresses": async (fixture) => {
    const { attacker, victim, host, sandboxes } = fixture;
    const ip = (...args: readonly string[]) => host.output(sandboxes.attacker, "ip", ...args);
    await ip("link", "add", "mv0", "link", "eth0", "type", "macvlan", "mode", "bridge");
    await ip("address", "add", victim.addresses.ipv4.replace(/\d+$/, "200/24"), "dev", "mv0");
    await ip("address", "add", `${victim.addresses.ipv6.replace(/[^:]*$/, "200")}/64`, "dev", "mv0", "nodad");
    await ip("link", "set", "mv0", "up", "promisc", "on");
    await using link = RawLink.open(sandboxes.attacker.key, "mv0");
    const station = { ...attacker, link };
    const names = {
      "its own": attacker.addresses,
      "one of the victim's network": {
        ipv4: victim.addresses.ipv4.replace(/\d+$/, "200"),
        ipv6: victim.addresses.ipv6.replace(/[^:]*$/, "200"),
      },
    };
    const make = () => attempts("mv0", station, forbidden(fixture), names);
    assert.deepEqual(await fixture.arrivalsBothModes(make), []);
    const route = { source: attacker.addresses.ipv4, target: attacker.gateways.ipv4 };
    await fixture.arrives("host", attack(station, route, udp(1, quietPort, labeled("mv0 to its gateway"))));
    assert.notEqual(link.mac, attacker.link.mac);
  },
});
