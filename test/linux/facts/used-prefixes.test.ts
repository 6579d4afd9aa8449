import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { LinuxFacts, usedPrefixes } from "../../../src/linux/facts/index.ts";
import { linkGroup } from "../../../src/linux/kernel/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";

/** Each step is an `ip` command and the prefixes it should add (+) or remove (-). `>` means routed. */
const steps: readonly (readonly [command: string, change: string])[] = [
  ["address add 192.0.2.1/24 dev eth0", "+192.0.2.0/24 +192.0.2.1/32"],
  ["address add 10.1.0.1/32 dev lo", "+10.1.0.1/32"],
  ["route add default via 10.2.0.1 dev eth0 onlink", "+10.2.0.1/32"],
  ["route add 0.0.0.0/1 dev eth0", ""],
  ["route add 10.3.0.0/24 via 192.0.2.9", "+10.3.0.0/24> +192.0.2.9/32"],
  ["route replace 10.3.0.0/24 via 192.0.2.8", "+192.0.2.8/32 -192.0.2.9/32"],
  ["route add 10.4.0.0/24 dev eth0 table 52", "+10.4.0.0/24>"],
  ["route add 10.4.0.0/24 dev eth0 table 51820", ""],
  ["route del 10.4.0.0/24 table 52", ""],
  ["route del 10.4.0.0/24 table 51820", "-10.4.0.0/24>"],
  ["route add fd05::/64 dev eth0 table 52", "+fd05::/64>"],
  ["route add fd06::/64 nexthop via fe80::1 dev eth0 nexthop via fe80::2 dev eth0", "+fd06::/64>"],
  ["route del fd06::/64 via fe80::1 dev eth0", ""],
  ["route del fd06::/64", "-fd06::/64>"],
  ["route add blackhole 10.7.0.0/26", "+10.7.0.0/26>"],
  ["route add throw 10.8.0.0/24 table 52", ""],
  ["route add 10.9.0.0/24 via 192.0.2.8 proto bgp", "+10.9.0.0/24>"],
  ["route add fd09::/64 dev eth0 proto bird", "+fd09::/64>"],
  ["route add 203.0.113.0/24 via 192.0.2.8 proto bgp", ""],
  ["route add 2001:db8:9::/48 dev eth0 proto bird", ""],
  ["address add 172.18.0.1/16 dev own0", ""],
  ["route add 10.10.0.0/24 via 172.18.0.2", "+10.10.0.0/24> +172.18.0.2/32"],
  ["link del own0", "-10.10.0.0/24> -172.18.0.2/32"],
  [
    "address del 192.0.2.1/24 dev eth0",
    "-10.2.0.1/32 -10.3.0.0/24> -10.9.0.0/24> -192.0.2.0/24 -192.0.2.1/32 -192.0.2.8/32",
  ],
  ["link set eth0 down", "-fd05::/64> -fd09::/64>"],
];

function listed(facts: LinuxFacts): readonly string[] {
  const { taken, routed } = usedPrefixes(facts, []);
  return [...taken, ...routed.map((one) => `${one}>`)].sort();
}

test("treats 10.0.0.2 as in use when resolv.conf lists ::ffff:10.0.0.2", () => {
  const facts = {
    hostSubnets: () => [],
    hostRoutes: () => [],
    resolvConf: () => "nameserver ::ffff:10.0.0.2\n",
  };
  assert.deepEqual(usedPrefixes(facts, []).taken, ["10.0.0.2/32"]);
});

test("tracks which subnets the host uses as addresses and routes change", () =>
  withNetns(["host"], ({ host }) => {
    const ip = (command: string) => host.exec("ip", ...command.split(" "));
    ip("link add eth0 type veth peer name peer0");
    ip(`link add own0 group ${linkGroup} type bridge`);
    for (const link of ["lo", "eth0", "peer0", "own0"]) ip(`link set ${link} up`);
    const resolvConf = path.join(path.dirname(host.path), "resolv.conf");
    writeFileSync(resolvConf, "nameserver 10.0.0.2\nnameserver fd00::53\nnameserver 127.0.0.1\n");
    using facts = new LinuxFacts(host.path, resolvConf);
    let before = listed(facts);
    assert.deepEqual(before, ["10.0.0.2/32", "fd00::53/128"]);
    for (const [command, change] of steps) {
      ip(command);
      const now = listed(facts);
      const added = now.filter((one) => !before.includes(one)).map((one) => `+${one}`);
      const removed: readonly string[] = before.filter((one) => !now.includes(one)).map((one) => `-${one}`);
      assert.equal([...added, ...removed].join(" "), change, command);
      const late = new LinuxFacts(host.path, resolvConf);
      const reloaded = listed(late);
      late.close();
      assert.deepEqual(reloaded, now, command);
      before = now;
    }
  }));
