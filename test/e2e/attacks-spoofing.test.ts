import assert from "node:assert/strict";
import { attempts, type Target } from "./attack.ts";
import { type AttackFixture, attacks, publishedPort, quietPort, targetPort } from "./attack-fixture.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";
import { farAddresses, hostAddresses, outsideAddresses } from "./uplink.ts";

/** Source addresses to spoof. The internal sandbox is blocked even when it uses its real address. */
function spoofedSources(fixture: AttackFixture): Readonly<Record<string, PlainAddresses>> {
  return {
    "the victim": fixture.victim.addresses,
    "the insider": fixture.insider.addresses,
    "the host": hostAddresses,
    "the attacker's gateway": fixture.attacker.gateways,
    "the victim's gateway": fixture.victim.gateways,
    "the neighbor": outsideAddresses,
    "a remote host": farAddresses,
    loopback: { ipv4: "127.0.0.1", ipv6: "::1" },
    // An IPv4-mapped IPv6 address must never appear on the wire (RFC 4291 §2.5.5.2).
    "another loopback": { ipv4: "127.0.0.11", ipv6: "::ffff:127.0.0.1" },
  };
}

function targets(fixture: AttackFixture): Readonly<Record<string, Target>> {
  return {
    "the victim": [fixture.victim.addresses, targetPort],
    "the insider": [fixture.insider.addresses, targetPort],
    "the neighbor": [outsideAddresses, quietPort],
    "the attacker's gateway": [fixture.attacker.gateways, quietPort],
    "the victim's gateway": [fixture.victim.gateways, quietPort],
    "the host": [hostAddresses, quietPort],
    "the published port": [hostAddresses, publishedPort],
    "the published port at the attacker's gateway": [fixture.attacker.gateways, publishedPort],
  };
}

attacks("a sandbox that spoofs its source address", {
  "cannot reach any target": async (fixture) => {
    const { attacker, insider } = fixture;
    const attacks = [
      ...attempts("the attacker", attacker, targets(fixture), spoofedSources(fixture)),
      ...attempts("the insider", insider, targets(fixture), spoofedSources(fixture)),
    ];
    assert.deepEqual(await fixture.arrivalsBothModes(() => attacks), []);
  },
});
