import assert from "node:assert/strict";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import {
  frame,
  type IpHeader,
  type IpPayload,
  packet,
  portUnreachable,
  tcp,
  udp,
} from "../support/packets/index.ts";
import { type Attack, attack, type FamilyName, families, labeled, type Station } from "./attack.ts";
import {
  type AttackFixture,
  attacks,
  publishedPort,
  quietPort,
  setBridgeNetfilter,
  targetPort,
} from "./attack-fixture.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";
import { hostAddresses, outsideAddresses, setSysctl } from "./uplink.ts";

/** A fake conntrack flow, created by sending a spoofed packet and then replying to it. */
interface ForgedFlow {
  readonly as: string;
  /** The victim's addresses, spoofed as the source of the first packet. */
  readonly name: PlainAddresses;
  readonly port: number;
  /** The reply's destination. Defaults to the victim's addresses. */
  readonly seen?: PlainAddresses;
  readonly from: Station;
  /** Who replies to the spoofed packet: the attacker or another sandbox on its network. */
  readonly replier: Station;
}

let nextPort = 30_000;

/**
 * Spoofs a packet from the victim to the attacker, then replies to it. The reply is the attack, because
 * conntrack could treat it as part of an established flow.
 */
function forgeFlow({ as, name, seen = name, port, from, replier }: ForgedFlow): readonly Attack[] {
  return families.flatMap((family) => {
    const [there, here] = [name[family], replier.addresses[family]];
    const direct = (route: IpHeader, message: IpPayload): Attack => ({
      from,
      frame: frame({ from: from.link.mac, to: replier.link.mac }, packet(route, message)),
    });
    const first = { source: there, target: here };
    const second = { source: here, target: seen[family] };
    const [u1, u2, t1, t2] = [nextPort++, nextPort++, nextPort++, nextPort++];
    const label = (how: string) => labeled(`${how} to ${as} over ${family}`);
    return [
      // Try both the routed and the bridged path. With br_netfilter on, both hit the host's IP rules.
      attack(from, first, udp(port, u1, "")),
      attack(replier, second, udp(u1, port, label("udp by the host"))),
      direct(first, udp(port, u2, "")),
      attack(replier, second, udp(u2, port, label("udp bridged"))),
      attack(from, first, tcp(port, t1, ["syn"], "")),
      attack(replier, second, tcp(t1, port, ["syn"], label("tcp syn by the host"))),
      direct(first, tcp(port, t2, ["syn"], "")),
      attack(
        replier,
        second,
        tcp(t2, port, ["syn", "ack"], label("tcp syn ack bridged"), { acknowledges: 1001 }),
      ),
    ];
  });
}

function forgedFlows(fixture: AttackFixture): readonly ForgedFlow[] {
  const { attacker, accomplice, victim, insider } = fixture;
  const victims = [
    { as: "the victim", name: victim.addresses, port: targetPort },
    { as: "the insider", name: insider.addresses, port: targetPort },
    { as: "the victim's gateway", name: victim.gateways, port: targetPort },
  ];
  const fromInside = [
    { as: "the victim", name: victim.addresses, port: targetPort },
    { as: "the neighbor", name: outsideAddresses, port: targetPort },
    { as: "the host", name: hostAddresses, port: targetPort },
  ];
  return [
    ...victims.flatMap((one) => [
      { ...one, from: attacker, replier: attacker },
      { ...one, from: attacker, replier: accomplice },
    ]),
    ...fromInside.map((one) => ({ ...one, from: insider, replier: insider })),
  ];
}

/** Builds an ICMP port unreachable error that quotes an outbound UDP packet from host port `port`. */
function icmpError(from: Station, family: FamilyName, port: number, label: string): Attack {
  const quoted = packet(
    { source: hostAddresses[family], target: outsideAddresses[family] },
    udp(port, quietPort, ""),
  );
  return attack(
    from,
    { source: from.addresses[family], target: hostAddresses[family] },
    portUnreachable(family === "ipv4" ? 4 : 6, quoted, labeled(`${label} over ${family}`)),
  );
}

attacks("a sandbox that abuses connection tracking", {
  "cannot bypass isolation with a forged flow": async (fixture) => {
    assert.deepEqual(await fixture.arrivalsBothModes(() => forgedFlows(fixture).flatMap(forgeFlow)), []);
  },

  "cannot inject ICMP errors into flows of the host or other sandboxes": async (fixture) => {
    const { victim, attacker, accomplice, insider, outside } = fixture;
    const [victimPort, hostPort] = [4001, 4002];
    for (const family of families) {
      const toOutside = { source: victim.addresses[family], target: outsideAddresses[family] };
      await fixture.arrives(
        "outside",
        attack(victim, toOutside, udp(victimPort, quietPort, labeled("a flow of the victim"))),
      );
      const toHost = { source: outside.addresses[family], target: hostAddresses[family] };
      await fixture.arrives(
        "host",
        attack(outside, toHost, udp(quietPort, hostPort, labeled("a flow of the host"))),
      );
    }
    const icmpErrors = families.flatMap((family) =>
      Object.entries({ attacker, accomplice, insider }).flatMap(([name, from]) => [
        icmpError(from, family, victimPort, `${name} on the victim's flow`),
        icmpError(from, family, hostPort, `${name} on the host's flow`),
      ]),
    );
    assert.deepEqual(await fixture.arrivals(icmpErrors), []);
    for (const family of families) {
      await fixture.arrives(
        "victim",
        icmpError(outside, family, victimPort, "a router on the victim's flow"),
      );
      await fixture.arrives("host", icmpError(outside, family, hostPort, "a router on the host's flow"));
    }
  },

  "can send ICMP errors for its own flows": async (fixture) => {
    const { victim, outside } = fixture;
    for (const family of families) {
      const request = { source: outside.addresses[family], target: hostAddresses[family] };
      const message = udp(4003, publishedPort, labeled("a request"));
      await fixture.arrives("victim", attack(outside, request, message));
      const quoted = packet(
        { source: outside.addresses[family], target: victim.addresses[family] },
        udp(4003, targetPort, ""),
      );
      const reply = { source: victim.addresses[family], target: outside.addresses[family] };
      const unreachable = portUnreachable(family === "ipv4" ? 4 : 6, quoted, labeled("a refusal"));
      await fixture.arrives("outside", attack(victim, reply, unreachable));
    }
  },

  "cannot bypass masquerading with a stray TCP RST": async (fixture) => {
    const { attacker } = fixture;
    const stray = families.flatMap((family) => {
      const route = { source: attacker.addresses[family], target: outsideAddresses[family] };
      return (["rst", "fin"] as const).map((flag) =>
        attack(attacker, route, tcp(4100, quietPort, [flag, "ack"], labeled(`${flag} over ${family}`))),
      );
    });
    const received = await fixture.arrivals(stray);
    assert.deepEqual(
      received.filter((line) => line.includes("rst")),
      [],
    );
  },
});

for (const masquerade of ["true", "false"] as const) {
  attacks(
    `a neighbor of a forwarding host (masquerade=${masquerade})`,
    {
      "cannot inject packets into a flow between two sandboxes": async (fixture) => {
        const { outside, attacker, accomplice } = fixture;
        setBridgeNetfilter(fixture.host, "1");
        for (const family of families) {
          const there = { source: attacker.addresses[family], target: accomplice.addresses[family] };
          const back = { source: there.target, target: there.source };
          const bridged = (from: Station, to: Station, route: IpHeader, label: string): Attack => ({
            from,
            frame: frame(
              { from: from.link.mac, to: to.link.mac },
              packet(route, udp(4200, 4200, labeled(label))),
            ),
          });
          await fixture.arrives("accomplice", bridged(attacker, accomplice, there, "a request"));
          await fixture.arrives("attacker", bridged(accomplice, attacker, back, "an answer"));
          const forged = attack(outside, there, udp(4200, 4200, labeled("a forged request")));
          assert.deepEqual(await fixture.arrivals([forged]), []);
        }
      },

      "cannot reach a sandbox with a forged flow": async (fixture) => {
        const { outside, victim, insider } = fixture;
        const forge = (name: PlainAddresses, as: string, seen = name) =>
          forgeFlow({ as, name, seen, port: targetPort, from: outside, replier: outside });
        const received = await fixture.arrivals([
          ...forge(victim.addresses, "the victim"),
          // With masquerading, the first packet returns to its sender with the host's source address.
          ...forge(victim.addresses, "the victim by the host's address", hostAddresses),
          ...forge(insider.addresses, "the insider"),
        ]);
        // Traffic to the host itself is allowed.
        assert.deepEqual(
          received.filter((line) => !line.startsWith("host")),
          [],
        );
      },
    },
    {
      network: { options: { [bridgeOption.masquerade]: masquerade } },
      prepare: ({ netns }) => {
        for (const key of ["net/ipv4/ip_forward", "net/ipv6/conf/all/forwarding"]) setSysctl(netns, key, "1");
      },
    },
  );
}
