import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, parsePrefix } from "../../../src/core/index.ts";
import { lanAdvice } from "../../../src/network/drivers/bridge/lan-advice.ts";
import { hostLink, parentFacts } from "./parent/parent-facts.ts";

const links = [
  hostLink("eth0"),
  hostLink("eth1"),
  hostLink("eth2"),
  hostLink("eth3"),
  hostLink("br0", { kind: "bridge" }),
  hostLink("docker0", { kind: "bridge" }),
  hostLink("veth0", { kind: "veth" }),
  hostLink("wg0", { kind: "wireguard", mac: undefined }),
];
const addresses = {
  eth0: ["10.0.0.5/24", "10.0.9.5/24"],
  eth1: ["fd00::7/128", "fd00::5/64"],
  eth3: ["10.0.0.5/32"],
  ...Object.fromEntries(["br0", "docker0", "wg0"].map((link) => [link, ["10.0.0.5/24"]])),
};
const facts = {
  parents: parentFacts({ links, addresses }),
  routersOn: (link: string) => [parseAddress(link === "eth1" ? "fe80::1" : "10.0.0.1")],
  underlayPorts: (bridge: string) => (bridge === "br0" ? ["eth2"] : ["veth0"]),
};
const onBridge = (bridge: string) =>
  `weft network create -o com.docker.network.bridge.name=${bridge} --subnet 10.0.0.0/24 --gateway 10.0.0.5 --aux-address DefaultGatewayIPv4=10.0.0.1 net`;
const move = (link: string, [first, second]: readonly string[], router: string) =>
  `ip link add br-lan address 02:00:00:00:00:aa up type bridge && ip link set ${link} master br-lan && ip address add ${first} dev br-lan && ip address add ${second} dev br-lan && ip address flush dev ${link} && ip route replace default via ${router} dev br-lan`;
const adviceFor = (link: string, subnet: string) =>
  lanAdvice({ name: "net", pools: [{ pool: parsePrefix(subnet) }] }, link, facts) ?? "";
const commandsIn = (advice: string) => Array.from(advice.matchAll(/`(.*?)`/g), ([, command]) => command);

const commands: Readonly<Record<string, readonly string[]>> = {
  eth0: [
    "weft network create -d macvlan -o parent=eth0 --subnet 10.0.0.0/24 --gateway 10.0.0.1 net",
    move("eth0", addresses.eth0, "10.0.0.1"),
    onBridge("br-lan"),
  ],
  eth1: [
    "weft network create -d macvlan -o parent=eth1 --ipv4=false --ipv6 --subnet fd00::/64 --gateway fe80::1 net",
    move("eth1", addresses.eth1, "fe80::1"),
    "weft network create -o com.docker.network.bridge.name=br-lan --ipv4=false --ipv6 --subnet fd00::/64 --gateway fd00::5 --aux-address DefaultGatewayIPv6=fe80::1 net",
  ],
  br0: [onBridge("br0")],
  eth2: [],
  eth3: [],
  docker0: [],
  wg0: [],
  missing: [],
};

test("suggests commands for putting containers on the LAN, depending on the host interface type", () => {
  for (const [link, expected] of Object.entries(commands))
    assert.deepEqual(commandsIn(adviceFor(link, "172.18.0.0/16")), expected, link);
});

test("warns that routes and DHCP must be moved manually when suggesting a LAN bridge", () => {
  const advice = adviceFor("eth0", "10.0.9.0/24");
  assert.deepEqual(commandsIn(advice), [
    "weft network create -d macvlan -o parent=eth0 --subnet 10.0.9.0/24 net",
    move("eth0", addresses.eth0, "10.0.0.1"),
    "weft network create -o com.docker.network.bridge.name=br-lan --subnet 10.0.9.0/24 --gateway 10.0.9.5 net",
  ]);
  assert.match(
    advice,
    /other routes, DHCP client or network manager on eth0 must be moved to br-lan manually/,
  );
});
