import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../src/core/index.ts";
import { lanAdvice } from "../../src/drivers/bridge/lan-advice.ts";
import { hostLink, parentFacts } from "./parent/parent-facts.ts";

const links = [
  hostLink("eth0"),
  hostLink("eth1"),
  hostLink("eth2"),
  hostLink("br0", { kind: "bridge" }),
  hostLink("docker0", { kind: "bridge" }),
  hostLink("veth0", { kind: "veth" }),
  hostLink("wg0", { kind: "wireguard", mac: undefined }),
];
const addresses = {
  eth0: ["10.0.0.5/24", "10.0.9.5/24"],
  eth1: ["fd00::5/64"],
  ...Object.fromEntries(["br0", "docker0", "wg0"].map((link) => [link, ["10.0.0.5/24"]])),
};
const facts = {
  parents: parentFacts({ links, addresses }),
  routersOn: (link: string) => (link === "eth1" ? [] : [parseAddress("10.0.0.1")]),
  underlayPorts: (bridge: string) => (bridge === "br0" ? ["eth2"] : ["veth0"]),
};
const onBridge = (bridge: string) =>
  `weft network create -o com.docker.network.bridge.name=${bridge} --subnet 10.0.0.0/24 --gateway 10.0.0.5 --aux-address DefaultGatewayIPv4=10.0.0.1 net`;
const enslave = (link: string) =>
  `ip link add br-lan address 02:00:00:00:00:aa up type bridge && ip link set ${link} master br-lan`;
const move = (link: string, address: string) =>
  `ip address del ${address} dev ${link} && ip address add ${address} dev br-lan`;

const commands: Readonly<Record<string, readonly string[]>> = {
  eth0: [
    "weft network create -d macvlan -o parent=eth0 --subnet 10.0.0.0/24 --gateway 10.0.0.1 net",
    `${enslave("eth0")} && ${move("eth0", "10.0.0.5/24")} && ${move("eth0", "10.0.9.5/24")} && ip route replace default via 10.0.0.1 dev br-lan`,
    onBridge("br-lan"),
  ],
  eth1: [
    "weft network create -d macvlan -o parent=eth1 --ipv4=false --ipv6 --subnet fd00::/64 net",
    `${enslave("eth1")} && ${move("eth1", "fd00::5/64")}`,
    "weft network create -o com.docker.network.bridge.name=br-lan --ipv4=false --ipv6 --subnet fd00::/64 --gateway fd00::5 net",
  ],
  br0: [onBridge("br0")],
  eth2: [],
  docker0: [],
  wg0: [],
  missing: [],
};

test("the advice has the commands for each kind of link, and none for a link that leads to no LAN", () => {
  for (const [link, expected] of Object.entries(commands)) {
    const advice = lanAdvice("net", link, facts) ?? "";
    assert.deepEqual(
      Array.from(advice.matchAll(/`(.*?)`/g), ([, command]) => command),
      expected,
      link,
    );
  }
});
