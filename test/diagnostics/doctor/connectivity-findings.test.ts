import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import {
  egressFindings,
  linkForwardingFindings,
  nameserverFindings,
  tableFindings,
} from "../../../src/diagnostics/doctor/connectivity-findings.ts";
import type { EgressRoute, HostLink } from "../../../src/linux/facts/index.ts";
import { FixedFacts } from "../../linux/facts/fixed-facts.ts";

const eth0: HostLink = {
  name: "eth0",
  kind: "device",
  mtu: 1500,
  loopback: false,
  up: true,
  running: true,
  ours: false,
};
const gateway = parseAddress("192.0.2.1");
const router6 = parseAddress("fe80::1");

/** Returns the default route findings for a host, as `CHECK LEVEL: FOUND`. */
function found(
  routes: { readonly 4?: EgressRoute; readonly 6?: EgressRoute },
  more: Partial<FixedFacts> = {},
) {
  const facts = Object.assign(new FixedFacts(), more);
  if (routes[4] !== undefined) facts.defaultRoutes.set(4, routes[4]);
  if (routes[6] !== undefined) facts.defaultRoutes.set(6, routes[6]);
  return egressFindings(facts).map(({ Check, Level, Found }) => `${Check} ${Level}: ${Found}`);
}

const table: readonly (readonly [
  what: string,
  ways: Parameters<typeof found>[0],
  expected: readonly RegExp[],
])[] = [
  ["a router", { 4: { link: eth0, gateway } }, [/^default route: IPv4 ok: eth0 via 192\.0\.2\.1$/]],
  ["only IPv6", { 6: { link: eth0, gateway: router6 } }, [/^default route: IPv6 ok: eth0 via fe80::1$/]],
  ["a tunnel", { 4: { link: { ...eth0, kind: "wireguard" } } }, [/^default route: IPv4 ok: eth0$/]],
  [
    "no carrier for IPv4, with IPv6 on another link",
    { 4: { link: { ...eth0, running: false }, gateway }, 6: { link: eth0, gateway: router6 } },
    [/^default route: IPv4 problem: eth0 has no carrier/, /^default route: IPv6 ok/],
  ],
  [
    "a route via a container's host-side veth",
    { 4: { link: { ...eth0, name: "veth1", kind: "veth", ours: true } } },
    [/^default route: IPv4 problem: another process added a default route on weft interface veth1,/],
  ],
  [
    "a route via a weft bridge with no gateway",
    { 4: { link: { ...eth0, name: "br-1", kind: "bridge", ours: true } } },
    [/^default route: IPv4 problem: another process added a default route on weft interface br-1,/],
  ],
  [
    "a gateway behind a weft bridge",
    { 4: { link: { ...eth0, name: "br-1", kind: "bridge", ours: true }, gateway } },
    [/^default route: IPv4 ok/],
  ],
  [
    "no DHCP server",
    { 4: { link: eth0, source: parseAddress("169.254.7.7") } },
    [/^default route: IPv4 problem: eth0 has only the link-local address 169\.254\.7\.7/],
  ],
  ["no default route", {}, [/^default route warning: no route to the internet/]],
];

for (const [what, routes, expected] of table)
  test(`default route check: ${what}`, () => {
    const lines = found(routes);
    assert.equal(lines.length, expected.length, lines.join("\n"));
    for (const [index, pattern] of expected.entries()) assert.match(lines[index] ?? "", pattern);
  });

test("reports a default route whose interface is down", () => {
  assert.match(found({}, { down: ["eth1"] }).join(), /^default route problem: .* eth1 is down$/);
});

test("reports interfaces with forwarding disabled, but only if ip_forward is on", () => {
  const facts = new FixedFacts();
  const links = ["eth1", "eth0.5"];
  for (const link of links) facts.sysctls.set(`net/ipv4/conf/${link}/forwarding`, "0");
  assert.deepEqual(linkForwardingFindings(facts), []);
  facts.sysctls.set("net/ipv4/ip_forward", "1");
  assert.deepEqual(
    linkForwardingFindings(facts).map(({ Check, Level }) => `${Check} ${Level}`),
    links.map((link) => `forwarding: ${link} problem`),
  );
});

test("reports a nearly full conntrack table and suggests the sysctl to raise", () => {
  const tables = [
    { holds: "connections", used: 950, limit: 1000, sysctl: "net/netfilter/nf_conntrack_max" },
    { holds: "IPv4 neighbors", used: 900, limit: 1024, sysctl: "net/ipv4/neigh/default/gc_thresh3" },
  ] as const;
  const findings = tableFindings(Object.assign(new FixedFacts(), { tables }));
  assert.deepEqual(
    findings.map(({ Check, Level, Advice }) => [Check, Level, Advice]),
    [
      [
        "kernel table: connections",
        "problem",
        "run sysctl -w net/netfilter/nf_conntrack_max=2000, and persist the setting in /etc/sysctl.d",
      ],
    ],
  );
});

test("treats a DNS server that answers REFUSED as reachable", async () => {
  const socket = createSocket("udp4");
  socket.on("message", (message, { port, address }) => {
    const reply = Buffer.from(message);
    reply.writeUInt16BE(0x8105, 2); // a response with REFUSED
    socket.send(reply, port, address);
  });
  socket.bind(0, "127.0.0.1");
  await once(socket, "listening");
  const server = `127.0.0.1:${socket.address().port}`;
  const facts = new FixedFacts();
  const levelOf = async (...dns: readonly string[]) => (await nameserverFindings(facts, dns, []))[0]?.Level;
  try {
    assert.equal(await levelOf(server), "ok");
    assert.equal(await levelOf(server, "127.0.0.1:1"), "note");
    assert.equal(await levelOf("127.0.0.1:1"), "warning");
    assert.equal(await levelOf(), "warning");
    facts.resolvConfText = "nameserver fe80::1%eth0";
    const [finding] = await nameserverFindings(facts, [], []);
    assert.equal(finding?.Found, "cannot check link-local DNS servers: fe80::1%eth0");
  } finally {
    socket.close();
  }
});
