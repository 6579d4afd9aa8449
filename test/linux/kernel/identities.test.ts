import assert from "node:assert/strict";
import { test } from "node:test";
import {
  hostNetns,
  identityOf,
  linkIdentity,
  type NftElementObject,
  netnsIdentityOf,
  parentsOf,
  peerIdentitiesOf,
  removedWith,
  removesContents,
  tableIdentity,
} from "../../../src/linux/kernel/index.ts";
import type { KeyPart } from "../../../src/linux/kernel/netlink/nftables/index.ts";
import {
  address,
  adopted,
  bridge,
  element,
  fdb,
  file,
  ipsecPolicy,
  ipsecState,
  ipvlan,
  macvlan,
  neighbor,
  netns,
  overlay,
  port,
  route,
  sandbox,
  sysctl,
  table,
  up,
  veth,
  vlan,
} from "../reconciler/objects.ts";

const everything = [
  netns(),
  file("hosts", ""),
  bridge(),
  veth(),
  sysctl("a/b", "1"),
  sysctl("a/br0", "1", "br0"),
  port(),
  address("br0", "10.0.0.1/24"),
  up("br0"),
  up("lo", sandbox),
  route("eth0", "10.0.0.1"),
  table(),
  table(sandbox),
  element("a"),
  element("b"),
  ...overlay,
  ipsecState(0x1000),
  ipsecState(0x2000),
  ipsecPolicy(),
];

test("an interface, route or sysctl keeps the same unique key when its settings change", () => {
  assert.equal(new Set(everything.map(identityOf)).size, everything.length);
  assert.equal(identityOf(bridge("br0", { mtu: 1 })), identityOf(adopted("br0")));
  assert.equal(identityOf(sysctl("k", "1")), identityOf(sysctl("k", "2", "br0")));
  assert.equal(identityOf(port("veth0", "br0")), identityOf(port("veth0", "br1")));
  assert.equal(identityOf(route("eth0", "10.0.0.1")), identityOf(route("eth1", "10.0.0.2")));
  assert.equal(identityOf(fdb("vx0", "192.0.2.2")), identityOf(fdb("vx0", "192.0.2.3")));
  assert.equal(identityOf(ipsecState(0x1000, 1)), identityOf(ipsecState(0x1000, 2)));
  assert.equal(identityOf(ipsecPolicy(0x1000)), identityOf(ipsecPolicy(0x2000)));
  assert.equal(identityOf(table(hostNetns, "a")), identityOf(table(hostNetns, "b")));
});

test("equivalent spellings of an nftables set element get the same key", () => {
  const keyed = (type: NftElementObject["type"], ...key: readonly KeyPart[]) =>
    identityOf({ ...element("a"), type, element: { key } });
  const nets = { key: ["ipv4_addr"], interval: true } as const;
  const nets6 = { key: ["ipv6_addr"], interval: true } as const;
  const own = { key: ["ifname", "ipv4_addr"], interval: true } as const;
  const ports = { key: ["ipv6_addr", "inet_proto", "inet_service"] } as const;
  const rows = [
    [keyed(nets, "10.0.0.1/32"), keyed(nets, "10.0.0.1")],
    [keyed(nets, { from: "10.0.0.0", to: "10.0.0.255" }), keyed(nets, "10.0.0.0/24")],
    [keyed(nets, { from: "0.0.0.0", to: "255.255.255.255" }), keyed(nets, "0.0.0.0/0")],
    [keyed(nets6, "fd00::1/128"), keyed(nets6, "FD00:0::1")],
    [keyed(nets6, { from: "::", to: "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff" }), keyed(nets6, "::/0")],
    [keyed(own, "br0", "10.0.0.1/32"), keyed(own, "br0", "10.0.0.1")],
    [keyed(ports, "FD00::1", 6, 80), keyed(ports, "fd00::1", "tcp", 80)],
  ] as const;
  for (const [one, same] of rows) assert.equal(one, same);
  assert.equal(new Set(rows.flat()).size, rows.length);
  for (const bad of [["nonsense/99"], ["10.0.0.1", "one too many"], [{ from: "10.0.0.9", to: "10.0.0.1" }]])
    assert.match(
      keyed(nets, ...bad),
      /^nft-element/,
      "an invalid key is only rejected when the element is added",
    );
});

test("lists a kernel resource's dependencies, such as a VLAN's parent interface", () => {
  const box = netnsIdentityOf(sandbox);
  const link = (name: string, ns = hostNetns) => linkIdentity(ns, name);
  const rows = [
    [netns(), []],
    [file("hosts", ""), []],
    [bridge(), []],
    [veth(), [box]],
    [vlan(10), [link("eth9")]],
    [macvlan("bridge", "eth9.10"), [box, link("eth9.10")]],
    [macvlan("bridge", "eth9", hostNetns), [link("eth9")]],
    [ipvlan("l3", "bridge"), [box, link("eth9")]],
    [port(), [link("veth0"), link("br0")]],
    [address("br0", "10.0.0.1/24"), [link("br0")]],
    [address("lo", "10.0.0.1/32"), []],
    [up("lo", sandbox), [box]],
    [route("eth0", "10.0.0.1"), [link("eth0", sandbox)]],
    [fdb("vx0", "192.0.2.2"), [link("vx0")]],
    [fdb("vx0"), [link("vx0"), identityOf(port("vx0"))]],
    [neighbor("ov0", "fd88::3"), [link("ov0"), identityOf(up("ov0"))]],
    [sysctl("k", "1"), []],
    [sysctl("k", "1", "br0"), [link("br0")]],
    [table(), []],
    [table(sandbox), [box]],
    [element("a", sandbox), [tableIdentity(sandbox, "inet", "weft")]],
  ] as const;
  for (const [object, containers] of rows)
    assert.deepEqual(parentsOf(object), containers, identityOf(object));
  assert.deepEqual(peerIdentitiesOf(veth()), [link("eth0", sandbox)]);
  assert.deepEqual(peerIdentitiesOf(bridge()), []);
});

test("knows which kernel resources disappear immediately when their interface or namespace is deleted", () => {
  assert.deepEqual(removedWith(veth()), []); // netns cleanup is asynchronous
  const moved = bridge("eth0", { netns: sandbox, spec: { type: "moved", from: "tap0" } });
  assert.deepEqual(removedWith(moved), []); // must be moved back first
  // Namespace cleanup is asynchronous, so a macvlan or ipvlan briefly outlives its namespace.
  assert.deepEqual(removedWith(macvlan("bridge")), [linkIdentity(hostNetns, "eth9")]);
  assert.deepEqual(removedWith(ipvlan("l2", "bridge")), [linkIdentity(hostNetns, "eth9")]);
  assert.deepEqual(removedWith(vlan(10)), [linkIdentity(hostNetns, "eth9")]);
  assert.ok(removesContents(bridge()) && removesContents(netns()) && !removesContents(adopted("eth9")));
  const theirs = { kind: "netns", netns: sandbox, from: "/proc/7/ns/net" } as const;
  assert.ok(removesContents(theirs, up("lo", sandbox)) && !removesContents(theirs, table(sandbox)));
});
