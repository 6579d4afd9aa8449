import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { type Prefix, parsePrefix } from "../../../src/core/index.ts";
import { type HostFacts, LinuxFacts } from "../../../src/linux/facts/index.ts";
import { deletionLinkGroup, isKernelError, linkGroup } from "../../../src/linux/kernel/index.ts";
import { MulticastSocket, NETLINK_ROUTE, rtnetlink } from "../../../src/linux/kernel/netlink/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";

const { RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE, onLinkRouteFilter } = rtnetlink;

async function onHost(work: (host: TestNetns, facts: LinuxFacts, dir: string) => void): Promise<void> {
  await withNetns(["host"], ({ host }) => {
    const dir = path.dirname(host.path);
    using facts = new LinuxFacts(host.path, path.join(dir, "resolv.conf"));
    work(host, facts, dir);
  });
}

/** Adds a veth pair with both ends up, so that both have carrier. */
function addPair(host: TestNetns, name: string): void {
  host.exec("ip", "link", "add", name, "type", "veth", "peer", "name", `${name}p`);
  host.exec("ip", "link", "set", name, "up");
  host.exec("ip", "link", "set", `${name}p`, "up");
}

const onLink = (facts: HostFacts): readonly Prefix[] =>
  facts
    .hostSubnets()
    .map(({ subnet }) => subnet)
    .sort();

test("sees added and removed routes immediately", async () => {
  await onHost((host, facts) => {
    assert.deepEqual(onLink(facts), []);
    addPair(host, "eth0");
    host.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth0");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24"]);
    host.exec("ip", "route", "add", "198.51.100.0/24", "dev", "eth0");
    host.exec("ip", "route", "add", "203.0.113.0/24", "via", "192.0.2.9"); // not on-link
    assert.deepEqual(onLink(facts), ["192.0.2.0/24", "198.51.100.0/24"]);
    assert.deepEqual(facts.hostSubnets(), [
      { subnet: "192.0.2.0/24", link: "eth0", joined: true },
      { subnet: "198.51.100.0/24", link: "eth0", joined: false },
    ]);
    host.exec("ip", "route", "del", "198.51.100.0/24");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24"]);
    host.exec("ip", "address", "del", "192.0.2.1/24", "dev", "eth0");
    assert.deepEqual(onLink(facts), []);
  });
});

test("lists a subnet as routed when an ip rule sends it to a VPN's routing table", async () => {
  await onHost((host, facts) => {
    const ip = (command: string) => host.exec("ip", ...command.split(" "));
    addPair(host, "vpn0");
    for (const family of ["-4", "-6"]) ip(`${family} route add default dev vpn0 table 100`);
    ip("route add default dev vpn0");
    ip("route add 172.22.0.0/16 dev vpn0 table 102");
    ip("rule add to 172.18.0.0/16 lookup 100");
    ip("-6 rule add to fd00:7::/48 lookup 100");
    ip("rule add to 172.19.0.0/16 lookup main");
    ip("rule add not to 172.20.0.0/16 lookup 100");
    ip("rule add to 172.21.0.0/16 lookup 102");
    ip("rule add to 172.22.0.0/16 lookup 102");
    const specific = facts.hostRoutes().filter(({ destination }) => /^(172|fd00)/.test(destination));
    assert.deepEqual(
      specific.map(({ destination, table, link }) => `${destination} ${table} ${link}`).sort(),
      ["172.18.0.0/16 100 vpn0", "172.22.0.0/16 102 vpn0", "fd00:7::/48 100 vpn0"],
    );
  });
});

test("stops listing the routes of an interface that is deleted or down", async () => {
  await onHost((host, facts) => {
    for (const [name, address] of [
      ["eth0", "192.0.2.1/24"],
      ["eth1", "198.51.100.1/24"],
    ] as const) {
      addPair(host, name);
      host.exec("ip", "address", "add", address, "dev", name);
    }
    assert.deepEqual(onLink(facts), ["192.0.2.0/24", "198.51.100.0/24"]);
    host.exec("ip", "link", "set", "eth0", "down");
    assert.deepEqual(onLink(facts), ["198.51.100.0/24"]);
    host.exec("ip", "link", "del", "eth1");
    assert.deepEqual(onLink(facts), []);
  });
});

test("omits weft's own bridges from the list of host subnets", async () => {
  await onHost((host, facts) => {
    assert.deepEqual(onLink(facts), []);
    for (const [name, group] of [
      ["br0", linkGroup],
      ["br1", deletionLinkGroup],
      ["br2", 0],
    ] as const) {
      host.exec("ip", "link", "add", name, "group", String(group), "type", "bridge");
      host.exec("ip", "link", "set", name, "up");
    }
    for (const n of [0, 1, 2]) host.exec("ip", "address", "add", `10.${n}.0.1/24`, "dev", `br${n}`);
    assert.deepEqual(onLink(facts), ["10.2.0.0/24"]);
    const late = new LinuxFacts(host.path); // full reload
    assert.deepEqual(onLink(late), ["10.2.0.0/24"]);
    late.close();
  });
});

test("does not count catch-all VPN routes as host subnets", async () => {
  await onHost((host, facts) => {
    addPair(host, "wg0");
    for (const all of ["default", "0.0.0.0/1", "128.0.0.0/1", "160.0.0.0/5"])
      host.exec("ip", "route", "add", all, "dev", "wg0");
    assert.deepEqual(onLink(facts), []);
    host.exec("ip", "route", "add", "10.0.0.0/8", "dev", "wg0");
    assert.deepEqual(onLink(facts), ["10.0.0.0/8"]);
  });
});

test("deleting one of two routes to a subnet keeps the other", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    const route = ["198.51.100.0/24", "dev", "eth0", "metric"];
    host.exec("ip", "route", "add", ...route, "100");
    host.exec("ip", "route", "add", ...route, "200");
    assert.deepEqual(onLink(facts), ["198.51.100.0/24", "198.51.100.0/24"]);
    host.exec("ip", "route", "del", ...route, "100");
    assert.deepEqual(onLink(facts), ["198.51.100.0/24"]);
  });
});

test("replacing a route leaves no stale entry", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    addPair(host, "eth1");
    host.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth0");
    host.exec("ip", "route", "add", "198.51.100.0/24", "dev", "eth0");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24", "198.51.100.0/24"]);
    host.exec("ip", "route", "replace", "198.51.100.0/24", "dev", "eth1");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24", "198.51.100.0/24"]);
    host.exec("ip", "route", "del", "198.51.100.0/24");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24"]);
  });
});

test("stops listing a route when its source address is removed", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    host.exec("ip", "address", "add", "192.0.2.1/32", "dev", "eth0");
    host.exec("ip", "route", "add", "198.51.100.0/24", "dev", "eth0", "src", "192.0.2.1");
    assert.deepEqual(onLink(facts), ["198.51.100.0/24"]);
    host.exec("ip", "address", "del", "192.0.2.1/32", "dev", "eth0");
    assert.deepEqual(onLink(facts), []);
  });
});

test("still lists a subnet after the host's address moves to another interface", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    addPair(host, "eth1");
    host.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth0");
    assert.deepEqual(onLink(facts), ["192.0.2.0/24"]);
    host.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth1");
    host.exec("ip", "address", "del", "192.0.2.1/24", "dev", "eth0");
    assert.deepEqual(facts.hostSubnets(), [{ subnet: "192.0.2.0/24", link: "eth1", joined: true }]);
  });
});

test("includes on-link IPv6 subnets, but not those behind a router", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    host.exec("ip", "address", "add", "2001:db8::1/64", "dev", "eth0", "nodad");
    host.exec("ip", "route", "add", "2001:db8:1::/64", "via", "2001:db8::2");
    host.exec("ip", "route", "add", "2001:db8:2::/64", "dev", "eth0", "proto", "ra");
    host.exec("ip", "route", "add", "default", "via", "2001:db8::2", "proto", "ra");
    assert.deepEqual(onLink(facts), ["2001:db8:2::/64", "2001:db8::/64"]);
    host.exec("ip", "link", "set", "eth0", "down");
    assert.deepEqual(onLink(facts), []);
  });
});

test("filters out notifications for routes via a gateway", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    host.exec("ip", "address", "add", "192.0.2.1/24", "dev", "eth0");
    const groups = [RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE];
    const events = host.run(() => MulticastSocket.open(NETLINK_ROUTE, groups, onLinkRouteFilter([])));
    try {
      host.exec("ip", "route", "add", "198.51.100.0/24", "via", "192.0.2.9");
      host.exec("ip", "route", "del", "198.51.100.0/24", "via", "192.0.2.9");
      assert.deepEqual([...events.drain()], []);
      host.exec("ip", "route", "add", "203.0.113.0/24", "dev", "eth0");
      assert.equal([...events.drain()].length, 1);
    } finally {
      events.close();
    }
    assert.deepEqual(onLink(facts), ["192.0.2.0/24", "203.0.113.0/24"]);
  });
});

test("reloads all routes after the kernel drops notifications", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    const socket = host.netlink();
    const link = rtnetlink.getLink(socket, "eth0")?.index ?? 0;
    assert.deepEqual(onLink(facts), []);
    const count = 40_000;
    const routes = Array.from({ length: count }, (_, i) => parsePrefix(`10.${i >> 8}.${i & 255}.0/24`));
    for (let i = 0; i < count; i += 4000) {
      const part = routes.slice(i, i + 4000).map((destination) => rtnetlink.addRoute({ destination, link }));
      for (const outcome of socket.request(part)) assert.equal(outcome, undefined);
    }
    assert.equal(facts.hostSubnets().length, count);
    host.exec("ip", "route", "add", "198.51.100.0/24", "dev", "eth0");
    assert.equal(facts.hostSubnets().length, count + 1);
  });
});

test("identifies an interface's type, such as bridge or veth", async () => {
  await onHost((host, facts) => {
    host.exec("ip", "link", "add", "br0", "type", "bridge");
    addPair(host, "eth0");
    assert.deepEqual(
      ["br0", "eth0", "lo", "none0"].map((name) => facts.linkKind(name)),
      ["bridge", "veth", "device", undefined],
    );
  });
});

test("reads an interface's MTU, MAC address and bridge", async () => {
  await onHost((host, facts) => {
    host.exec("ip", "link", "add", "br0", "type", "bridge");
    addPair(host, "eth0");
    host.exec("ip", "link", "set", "eth0", "address", "02:00:00:00:00:07", "mtu", "1400", "master", "br0");
    const common = { loopback: false, ours: false, onParent: undefined, vlan: undefined };
    assert.deepEqual(facts.link("eth0"), {
      ...common,
      name: "eth0",
      kind: "veth",
      mtu: 1400,
      mac: "02:00:00:00:00:07",
      up: true,
      running: true,
      master: "br0",
    });
    const bridge = facts.link("br0");
    assert.deepEqual([bridge?.up, bridge?.running, bridge?.master], [false, false, undefined]);
    assert.equal(facts.link("lo")?.loopback, true);
    assert.equal(facts.link("none0"), undefined);
    host.exec("ip", "link", "set", "eth0", "group", String(linkGroup));
    assert.equal(facts.link("eth0")?.ours, true);
  });
});

test("linksOn() returns a link's sub-interfaces, but not its veth peer", async () => {
  await onHost((host, facts) => {
    host.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth1");
    host.exec("ip", "link", "add", "mv0", "link", "eth0", "type", "macvlan", "mode", "bridge");
    host.exec("ip", "link", "add", "mv1", "link", "eth1", "type", "macvlan", "mode", "passthru");
    const names = (parent: string) => facts.linksOn(parent).map(({ name, kind }) => `${name} ${kind}`);
    assert.deepEqual(names("eth0"), ["mv0 macvlan"]);
    assert.deepEqual(names("eth1"), ["mv1 macvlan"]);
    const modes = (parent: string) => facts.linksOn(parent).map(({ onParent }) => onParent);
    assert.deepEqual([...modes("eth0"), ...modes("eth1")], [{ mode: "bridge" }, { mode: "passthru" }]);
    assert.deepEqual(names("mv0"), []);
    assert.deepEqual(names("none0"), []);
  });
});

test("missingFeature() reports the kernel module for a missing feature", async () => {
  await onHost((_host, facts) => {
    for (const feature of facts.features()) {
      const missing = facts.missingFeature(feature.name);
      assert.deepEqual(missing, feature.available ? undefined : feature);
    }
    assert.equal(facts.missingFeature("bridge"), undefined);
  });
});

test("linksWithAdvertisedRoute() returns the links with a route from a router advertisement", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    assert.deepEqual(facts.linksWithAdvertisedRoute(), []);
    host.exec("ip", "-6", "route", "add", "default", "via", "fe80::1", "dev", "eth0", "proto", "ra");
    assert.deepEqual(facts.linksWithAdvertisedRoute(), ["eth0"]);
    host.exec("ip", "-6", "route", "del", "default");
    host.exec("ip", "-6", "route", "add", "default", "via", "fe80::1", "dev", "eth0");
    assert.deepEqual(facts.linksWithAdvertisedRoute(), []);
  });
});

test("sysctl() reads in the host's namespace, and returns undefined for unknown keys", async () => {
  await onHost((host, facts) => {
    host.run(() => writeFileSync("/proc/sys/net/ipv4/ip_forward", "1"));
    assert.equal(facts.sysctl("net/ipv4/ip_forward"), "1");
    assert.equal(facts.sysctl("net/ipv4/no_such_thing"), undefined);
  });
});

test("reads the host's resolv.conf on every call", async () => {
  await onHost((_host, facts, dir) => {
    assert.equal(facts.resolvConf(), "");
    const file = path.join(dir, "resolv.conf");
    for (const text of ["nameserver 192.0.2.1\n", "nameserver 192.0.2.2\n"]) {
      writeFileSync(file, text);
      assert.equal(facts.resolvConf(), text);
    }
  });
});

test("rejects a missing or invalid namespace path", async () => {
  await withNetns(["host"], ({ host }) => {
    const dir = path.dirname(host.path);
    assert.throws(
      () => new LinuxFacts(path.join(dir, "none")),
      (error) => isKernelError(error, "ENOENT"),
    );
    writeFileSync(path.join(dir, "plain"), "");
    assert.throws(
      () => new LinuxFacts(path.join(dir, "plain")),
      (error) => isKernelError(error, "EINVAL"),
    );
  });
});

test("probing kernel features leaves no interfaces or files behind", async () => {
  await onHost((host, facts, dir) => {
    const before = readdirSync(dir);
    const features = facts.features();
    const names = features.flatMap(({ name, available }) => (available ? [name] : []));
    for (const needed of ["bridge", "veth", "IPv6"] as const) assert.ok(names.includes(needed), needed);
    for (const { module, neededFor } of features) assert.ok(module !== "" && neededFor !== "");
    assert.deepEqual(readdirSync(dir), before);
    assert.doesNotMatch(host.exec("ip", "link"), /probe/);
  });
});

test("lists other programs' bridges that have an interface attached", async () => {
  await withNetns(1, ([host]) => {
    host.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth1");
    host.exec("ip", "link", "add", "idle", "type", "bridge");
    host.exec("ip", "link", "add", "used", "type", "bridge");
    host.exec("ip", "link", "set", "eth0", "master", "used");
    host.exec("ip", "link", "add", "br-own", "group", String(linkGroup), "type", "bridge");
    using facts = new LinuxFacts(host.path);
    assert.deepEqual(facts.bridgesInUse(), ["used"]);
  });
});

test("underlayPorts() returns a bridge's non-weft ports", async () => {
  await onHost((host, facts) => {
    for (const name of ["eth0", "eth1"]) addPair(host, name);
    for (const name of ["br0", "br1"]) host.exec("ip", "link", "add", name, "type", "bridge");
    for (const name of ["eth1", "eth0"]) host.exec("ip", "link", "set", name, "master", "br0");
    host.exec("ip", "link", "set", "eth0p", "master", "br1", "group", String(linkGroup));
    const ports = () => ["br0", "br1", "missing"].map((bridge) => facts.underlayPorts(bridge));
    assert.deepEqual(ports(), [["eth0", "eth1"], [], []]);
    facts.smallLinks(); // caches all links
    assert.deepEqual(ports(), [["eth0", "eth1"], [], []]);
  });
});

test("smallLinks() returns all links whose MTU is too small for IPv6", async () => {
  await onHost((host, facts) => {
    addPair(host, "eth0");
    for (const [name, mtu] of [
      ["eth0", 1280],
      ["eth0p", 1279],
    ] as const)
      host.exec("ip", "link", "set", name, "mtu", String(mtu));
    host.exec("ip", "link", "add", "br0", "mtu", "1000", "group", String(linkGroup), "type", "bridge");
    assert.deepEqual(facts.smallLinks(), ["br0", "eth0p"]);
  });
});

test("lists the non-weft interfaces that have IP forwarding enabled", async () => {
  await onHost((host, facts) => {
    for (const name of ["b0", "a0.5", "own0"]) host.exec("ip", "link", "add", name, "type", "bridge");
    host.exec("ip", "link", "set", "own0", "group", String(linkGroup));
    const set = (key: string) => host.run(() => writeFileSync(`/proc/sys/net/${key}`, "1"));
    assert.deepEqual(facts.linksWith(4, "forwarding"), []);
    for (const name of ["b0", "a0.5", "own0", "lo", "default"]) set(`ipv4/conf/${name}/forwarding`);
    set("ipv6/conf/b0/forwarding");
    assert.deepEqual(facts.linksWith(4, "forwarding"), ["a0.5", "b0"]);
    assert.deepEqual(facts.linksWith(6, "forwarding"), ["b0"]);
    // The result is also empty on kernels that have no force_forwarding sysctl.
    assert.deepEqual(facts.linksWith(6, "force_forwarding"), []);
  });
});
