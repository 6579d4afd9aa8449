import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostLink } from "../../../../src/linux/facts/index.ts";
import type { ParentState } from "../../../../src/network/drivers/index.ts";
import {
  type ParentRequest,
  planParent,
  refreshParent,
} from "../../../../src/network/drivers/parent/index.ts";
import { hostLink, parentFacts } from "./parent-facts.ts";

const created: ParentState = {
  origin: "created",
  link: "eth0.10",
  mtu: 1500,
  vlan: { parent: "eth0", id: 10 },
  ipv6Available: true,
};
const dummy: ParentState = { origin: "dummy", link: "dm-1", mtu: 1400, ipv6Available: false };
const adopted: ParentState = { origin: "adopted", link: "eth0", mtu: 1500 };

const request = { use: "macvlan" } as const;

const ipv6Off = {
  kind: "sysctl",
  netns: "host",
  key: "net/ipv6/conf/eth0.10/disable_ipv6",
  value: "1",
  link: "eth0.10",
};
const foreign = { kind: "link", netns: "host", name: "eth0", spec: { type: "adopted" } };

const plans: readonly (readonly [string, ParentState, readonly unknown[]])[] = [
  ["an adopted link is referenced but not created", adopted, [foreign]],
  [
    "a VLAN sub-interface is created and brought up with host IPv6 disabled",
    created,
    [
      {
        kind: "link",
        netns: "host",
        name: "eth0.10",
        mtu: 1500,
        spec: { type: "vlan", parent: "eth0", id: 10, protocol: "802.1Q" },
        alias: "weft VLAN 10 of eth0",
      },
      ipv6Off,
      { kind: "up", netns: "host", link: "eth0.10" },
      foreign,
    ],
  ],
  [
    "a VLAN sub-interface with an MTU too small for IPv6 has no IPv6 setting",
    { ...created, mtu: 1279 },
    [
      {
        kind: "link",
        netns: "host",
        name: "eth0.10",
        mtu: 1279,
        spec: { type: "vlan", parent: "eth0", id: 10, protocol: "802.1Q" },
        alias: "weft VLAN 10 of eth0",
      },
      { kind: "up", netns: "host", link: "eth0.10" },
      foreign,
    ],
  ],
  [
    "a dummy link is created and brought up, even on a kernel without IPv6",
    dummy,
    [
      { kind: "link", netns: "host", name: "dm-1", mtu: 1400, spec: { type: "dummy" } },
      { kind: "up", netns: "host", link: "dm-1" },
    ],
  ],
];

for (const [what, driverState, objects] of plans)
  test(what, () =>
    assert.deepEqual(
      planParent(driverState).map(({ object }) => object),
      objects,
    ),
  );

test("detects an MTU change on the parent interface", () => {
  const own = hostLink("eth0.10", { mtu: 1500, ours: true });
  const facts = parentFacts({ links: [hostLink("eth0", { mtu: 9000 }), own] });
  assert.deepEqual(refreshParent(created, request, facts), { ...created, mtu: 9000 });
  assert.deepEqual(refreshParent(adopted, request, facts), { ...adopted, mtu: 9000 });
  assert.equal(refreshParent(dummy, request, facts), dummy);
});

test("resolves a VLAN parent's alternative name to its primary name", () => {
  const facts = parentFacts({ links: [hostLink("eth0")], altnames: { enp0s8: "eth0" } });
  const recorded: ParentState = { ...created, vlan: { parent: "enp0s8", id: 10 } };
  assert.deepEqual(refreshParent(recorded, request, facts), created);
});

test("keeps the stored settings of a parent interface that is unchanged or missing", () => {
  const vlan = { parent: "eth0", id: 4, protocol: "802.1Q" } as const;
  const given = parentFacts({ links: [hostLink("eth0"), hostLink("voice", { kind: "vlan", vlan })] });
  const voice: ParentState = { origin: "adopted", link: "voice", mtu: 1500, vlan };
  for (const parent of [created, adopted, dummy, voice]) {
    assert.equal(refreshParent(parent, request, given), parent);
    assert.equal(refreshParent(parent, request, parentFacts({})), parent);
    const recorded: ParentState = JSON.parse(JSON.stringify(parent));
    assert.equal(refreshParent(recorded, request, given), recorded);
  }
});

const vlan = { parent: "eth0", id: 10, protocol: "802.1Q" } as const;
const foreignVlan = (more: Partial<HostLink> = {}) =>
  hostLink("eth0.10", { kind: "vlan", vlan, mtu: 1400, ...more });
const adoptedVlan: ParentState = { origin: "adopted", link: "eth0.10", mtu: 1400, vlan };
const ipvlan = { type: "ipvlan", parent: "eth0.10", mode: "l2", flag: "bridge" } as const;
const foreignIpvlan = (mode: string) =>
  hostLink("iv0", {
    kind: "ipvlan",
    vlan: { ...vlan, parent: "eth0.10" },
    onParent: { mode, flag: "bridge" },
  });

const replacements: readonly (readonly [
  what: string,
  driverState: ParentState,
  links: readonly HostLink[],
  asked: Pick<ParentRequest, "use" | "spec">,
  addresses?: readonly string[],
])[] = [
  ["the same VLAN", adoptedVlan, [foreignVlan()], request],
  [
    "the same VLAN with host addresses, which are preserved",
    adoptedVlan,
    [foreignVlan()],
    request,
    ["192.0.2.5/24"],
  ],
  [
    "the same VLAN without addresses, for passthru",
    adoptedVlan,
    [foreignVlan()],
    { use: "macvlan passthru" },
  ],
  [
    "the same VLAN with host addresses, for passthru",
    created,
    [foreignVlan()],
    { use: "macvlan passthru" },
    ["192.0.2.5/24"],
  ],
  ["the same VLAN without addresses, as a bridge port", adoptedVlan, [foreignVlan()], { use: "bridge port" }],
  [
    "the same VLAN with host addresses, as a bridge port",
    created,
    [foreignVlan()],
    { use: "bridge port" },
    ["192.0.2.5/24"],
  ],
  ["the same VLAN, already attached to a bridge", created, [foreignVlan({ master: "br0" })], request],
  ["the same VLAN with an ipvlan on it, for macvlan", created, [foreignVlan(), foreignIpvlan("l2")], request],
  [
    "the same VLAN with ipvlans in the same mode",
    adoptedVlan,
    [foreignVlan(), foreignIpvlan("l2")],
    { use: "ipvlan", spec: ipvlan },
  ],
  [
    "the same VLAN with ipvlans in a different mode",
    created,
    [foreignVlan(), foreignIpvlan("l3")],
    { use: "ipvlan", spec: ipvlan },
  ],
  ["a different VLAN on the same link", created, [foreignVlan({ vlan: { ...vlan, id: 20 } })], request],
  [
    "the same VLAN ID on another link",
    created,
    [foreignVlan({ vlan: { ...vlan, parent: "eth1" } })],
    request,
  ],
  [
    "the same VLAN ID with a different tagging protocol",
    created,
    [foreignVlan({ vlan: { ...vlan, protocol: "802.1ad" } })],
    request,
  ],
  ["a link that is not a VLAN", created, [hostLink("eth0.10", { kind: "dummy" })], request],
];

for (const [what, driverState, links, one, addresses = []] of replacements)
  test(`handles another program replacing weft's VLAN subinterface: ${what}`, () => {
    const given = parentFacts({ links: [hostLink("eth0"), ...links], addresses: { "eth0.10": addresses } });
    assert.deepEqual(refreshParent(created, one, given), driverState);
  });
