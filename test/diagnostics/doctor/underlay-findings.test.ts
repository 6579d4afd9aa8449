import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMac } from "../../../src/core/index.ts";
import { type UnderlayNetwork, underlayFindings } from "../../../src/diagnostics/doctor/underlay-findings.ts";
import { platforms, type WireLink } from "../../../src/linux/facts/index.ts";
import type { Underlay } from "../../../src/network/drivers/index.ts";
import { FixedFacts } from "../../linux/facts/fixed-facts.ts";

const plain: WireLink = {
  name: "eth0",
  kind: "device",
  mtu: 1500,
  mac: parseMac("02:00:00:00:00:01"),
  loopback: false,
  up: true,
  running: true,
  ours: false,
  promiscuity: 0,
  promiscuousFlag: false,
};

const station = { role: "station", fourAddress: false } as const;

function factsWith(link: Partial<WireLink> | undefined, more: Partial<FixedFacts> = {}): FixedFacts {
  const facts = Object.assign(new FixedFacts(), more);
  if (link !== undefined) facts.wireLinks.set("eth0", { ...plain, ...link });
  return facts;
}

const network = (underlay: Partial<Underlay> = {}, joined = true): UnderlayNetwork => ({
  name: "lan",
  underlay: { link: "eth0", mtu: 1500, ...underlay },
  joined,
});

function levels(
  facts: FixedFacts,
  ...networks: readonly UnderlayNetwork[]
): Readonly<Record<string, string>> {
  return Object.fromEntries(underlayFindings(facts, networks).map(({ Check, Level }) => [Check, Level]));
}

const table: readonly (readonly [
  what: string,
  link: Partial<WireLink> | undefined,
  network: UnderlayNetwork,
  expected: Readonly<Record<string, string>>,
])[] = [
  ["a healthy link", {}, network(), { link: "ok" }],
  ["a missing link", undefined, network(), { link: "problem" }],
  ["a link that is down", { up: false, running: false }, network(), { link: "problem" }],
  ["a link without carrier", { running: false }, network(), { link: "warning" }],
  ["a wireless station", { wireless: station }, network(), { link: "ok", wireless: "problem" }],
  [
    "a wireless station whose MAC the containers share",
    { wireless: station },
    network({ sharesMac: true }),
    { link: "ok", wireless: "ok" },
  ],
  [
    "a wireless station in 4-address mode",
    { wireless: { ...station, fourAddress: true } },
    network(),
    { link: "ok", wireless: "ok" },
  ],
  [
    "an access point",
    { wireless: { role: "access point", fourAddress: false } },
    network(),
    { link: "ok", wireless: "ok" },
  ],
  [
    "a wireless link with an old driver",
    { wireless: { role: "unknown", fourAddress: false } },
    network(),
    { link: "ok", wireless: "problem" },
  ],
  ["a small enough MTU", {}, network({ mtu: 1500 }), { link: "ok" }],
  ["an oversized MTU", {}, network({ mtu: 9000 }), { link: "ok", MTU: "problem" }],
  [
    "promiscuous mode when required but disabled",
    {},
    network({ promiscuous: "while joined" }),
    { link: "ok", "promiscuous mode": "problem" },
  ],
  [
    "promiscuous mode before any container joins",
    {},
    network({ promiscuous: "while joined" }, false),
    { link: "ok" },
  ],
  [
    "promiscuous mode on a bridge port, which always requires it",
    {},
    network({ promiscuous: "always" }, false),
    { link: "ok", "promiscuous mode": "problem" },
  ],
  [
    "promiscuous mode when required and enabled",
    { promiscuity: 1, master: "lan0" },
    network({ link: "lan0", port: "eth0", promiscuous: "always" }),
    { link: "ok", "promiscuous mode": "ok" },
  ],
  [
    "promiscuous mode that is on but not needed",
    { promiscuity: 1, promiscuousFlag: true },
    network(),
    { link: "ok", "promiscuous mode": "note" },
  ],
];

for (const [what, link, one, expected] of table) {
  test(`doctor checks ${what}`, () => {
    const named = Object.entries(expected).map(([check, level]) => [`underlay for lan: ${check}`, level]);
    assert.deepEqual(levels(factsWith(link), one), Object.fromEntries(named));
  });
}

test("every reported issue with a parent interface includes a suggested fix", () => {
  const all = table.flatMap(([, link, one]) => underlayFindings(factsWith(link), [one]));
  for (const { Check, Level, Advice } of all)
    assert.equal(Advice === "", Level === "ok", `${Check} ${Level}: ${Advice}`);
});

test("reports why an interface is in promiscuous mode", () => {
  const found = (link: Partial<WireLink>) =>
    underlayFindings(factsWith(link), [network()]).find(({ Check }) => Check.endsWith("promiscuous mode"))
      ?.Found;
  assert.match(
    found({ promiscuity: 2, promiscuousFlag: true, master: "br7" }) ?? "",
    /Enabled by membership in br7; the promisc flag set by a user or process$/,
  );
  assert.match(found({ promiscuity: 3, master: "br7" }) ?? "", /membership in br7; 2 other sources, such as/);
});

test("warns about macvlan restrictions on each known cloud and hypervisor", () => {
  for (const platformName of platforms) {
    const facts = factsWith({}, { platformName });
    const [, own] = underlayFindings(facts, [network()]);
    assert.equal(own?.Level, "warning");
    assert.ok(own.Found.startsWith(`${platformName}: `));
    assert.notEqual(own.Advice, "");
    const shared = underlayFindings(facts, [network({ sharesMac: true })]).slice(1);
    for (const one of shared) assert.equal(one.Level, "note");
    for (const one of shared) assert.notEqual(one.Advice, "");
  }
});

test("reports Wi-Fi and hypervisor limitations as informational when no network attaches directly to the LAN", () => {
  const hardware = { hardware: ["eth0"] };
  assert.deepEqual(levels(factsWith({}, hardware)), {});
  assert.deepEqual(levels(factsWith({ wireless: station }, hardware)), { "underlay: eth0": "note" });
  assert.deepEqual(levels(factsWith({}, { ...hardware, platformName: "VMware" })), {
    "underlay: machine": "note",
  });
  assert.deepEqual(levels(factsWith({}, { platformName: "VMware" })), {}, "no link, so no findings");
});
