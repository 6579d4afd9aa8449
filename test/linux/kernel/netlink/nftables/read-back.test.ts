import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  accept,
  addChain,
  addElements,
  addRule,
  addSet,
  addTable,
  type Change,
  commit,
  createTable,
  ct,
  deleteElements,
  deleteRule,
  deleteTable,
  jump,
  listElements,
  listRules,
  listTables,
  match,
  meta,
  rule,
  type SetElement,
  type SetType,
  sortElements,
  type TableDefinition,
} from "../../../../../src/linux/kernel/netlink/nftables/index.ts";
import { NETLINK_NETFILTER, type NetlinkSocket } from "../../../../../src/linux/kernel/netlink/socket.ts";
import { type TestNetns, withNetns } from "../../../../support/netns-fixture.ts";
import { fixtureDir, readCapture } from "./captures.ts";
import { decodeBatch } from "./from-messages.ts";
import { readTable } from "./read-table.ts";
import { dns, firewall, slots, vni } from "./rule-sets.ts";

function inNamespace(work: (socket: NetlinkSocket, host: TestNetns) => void): Promise<void> {
  return withNetns(1, ([host]) => work(host.netlink(NETLINK_NETFILTER), host));
}

for (const definition of [firewall, dns, vni, slots]) {
  test(`table ${definition.table}: reads back from the kernel unchanged`, () =>
    inNamespace((socket) => {
      commit(socket, createTable(definition, { exclusive: true }));
      assert.deepEqual(readTable(socket, definition), definition);
    }));
}

/** Skip the `slots` ruleset, because nft crashes when listing it. */
for (const [name, definition] of [
  ["firewall", firewall],
  ["dns", dns],
  ["vni", vni],
] as const) {
  test(`table ${definition.table}: nft lists it identically whether weft or nft created it`, () =>
    inNamespace((socket, host) => {
      commit(socket, createTable(definition));
      if (name === "vni") {
        const vnis = { ...definition, set: "vnis" };
        commit(socket, addElements(vnis, { key: [{ integer: 24 }] }, [{ key: [100] }, { key: [200] }]));
      }
      const ours = host.exec("nft", "list", "ruleset");
      const oursAsJson = host.exec("nft", "-j", "list", "ruleset");
      commit(socket, deleteTable(definition));
      host.exec("nft", "-f", join(fixtureDir, `${name}.nft`));
      assert.equal(ours, host.exec("nft", "list", "ruleset"));
      assert.equal(ours, readCapture(name).listing);
      assert.deepEqual(withoutHandles(oursAsJson), withoutHandles(host.exec("nft", "-j", "list", "ruleset")));
    }));
}

/** Strips handles, which keep increasing for the lifetime of the namespace. */
function withoutHandles(json: string): unknown {
  return JSON.parse(json, (key, value: unknown) => (key === "handle" ? undefined : value));
}

test("nft shows the correct key and value types for weft's load balancing map", () =>
  inNamespace((socket, host) => {
    commit(socket, createTable(slots));
    const listing = host.exec("nft", "list", "map", "ip", "slots", "slots");
    assert.match(listing, /typeof ip daddr \. tcp dport \. numgen random mod 16 : ip daddr \. tcp dport/);
  }));

for (const name of ["firewall", "dns", "vni", "slots", "language"]) {
  test(`${name}: reads and recreates a table loaded by nft`, () =>
    inNamespace((socket, host) => {
      // The kernel rejects its own dump of some expressions that weft never writes, such as TCP option edits.
      const source = readFileSync(join(fixtureDir, `${name}.nft`), "utf8").replace(/^.*tcp option .*\n/m, "");
      host.exec("nft", source);
      const { definition } = decodeBatch(readCapture(name).messages);
      const found = readTable(socket, definition);
      assert.ok(found);
      if (name !== "language" && name !== "slots") assert.deepEqual(found, definition);
      commit(socket, [...deleteTable(definition), ...createTable(found)]);
      assert.deepEqual(readTable(socket, definition), found);
    }));
}

const forward = { family: "inet", table: "weft", chain: "forward" } as const;
const extra = rule("inet", [match(ct("status"), "has", "snat"), accept]);

const drifts: readonly (readonly [string, (socket: NetlinkSocket) => readonly Change[]])[] = [
  ["an appended rule", () => addRule(forward, extra)],
  ["a prepended rule", (socket) => addRule(forward, extra, handleOf(socket, 0))],
  ["an inserted rule", (socket) => addRule(forward, extra, handleOf(socket, 2))],
  ["a replaced rule", (socket) => replaceRule(handleOf(socket, 1), extra)],
  ["a deleted rule", (socket) => deleteRule({ ...forward, handle: handleOf(socket, 2) })],
  ["an extra chain", () => addChain({ ...forward, chain: "more" })],
  ["an extra set", () => addSet({ ...forward, set: "more" }, { key: ["mark"] })],
];

function handleOf(socket: NetlinkSocket, index: number): bigint {
  return listRules(socket, forward, "forward")[index]?.handle ?? 0n;
}

function replaceRule(handle: bigint, other: typeof extra): readonly Change[] {
  return [...addRule(forward, other, handle), ...deleteRule({ ...forward, handle })];
}

for (const [what, change] of drifts) {
  test(`detects ${what} as drift`, () =>
    inNamespace((socket) => {
      commit(socket, createTable(firewall));
      commit(socket, change(socket));
      assert.notDeepEqual(readTable(socket, firewall), firewall);
      commit(socket, [...deleteTable(firewall), ...createTable(firewall)]);
      assert.deepEqual(readTable(socket, firewall), firewall);
    }));
}

test("adding set elements does not change the table definition", () =>
  inNamespace((socket) => {
    commit(socket, createTable(firewall));
    const ifs = { ...firewall, set: "ifs" };
    commit(socket, addElements(ifs, { key: ["ifname"] }, [{ key: ["br0"] }]));
    assert.deepEqual(readTable(socket, firewall), firewall);
  }));

test("readTable() matches on both name and family", () =>
  inNamespace((socket) => {
    commit(socket, addTable({ family: "ip", table: "weft" }));
    assert.equal(readTable(socket, firewall), undefined);
    assert.deepEqual(
      listTables(socket).map(({ family, table }) => `${family} ${table}`),
      ["ip weft"],
    );
  }));

test("reads every table, set and chain property back from the kernel", () =>
  inNamespace((socket) => {
    const definition: TableDefinition = {
      family: "inet",
      table: "all",
      flags: ["dormant"],
      sets: {
        plain: { key: ["ether_addr"], size: 7 },
        times: { key: ["ipv4_addr"], timeoutMs: 60_000 },
        optional: { key: ["ct_state"], timeoutMs: true },
        dynamic: { key: ["ipv6_addr", "mark"], dynamic: true, size: 100, timeoutMs: 5000 },
        ports: { key: ["inet_service"], interval: true },
        verdicts: { key: ["nf_proto"], data: "verdict" },
        numbers: { key: [{ integer: 32, order: "host" }], data: ["mark"] },
        bytes: { key: [{ raw: 5 }] },
      },
      chains: {
        plain: { rules: [] },
        hooked: {
          hook: { type: "filter", hook: "input", priority: 17, policy: "drop" },
          rules: [rule("inet", [match(meta("iifname"), "==", "x*"), jump("plain")])],
        },
      },
    };
    commit(socket, createTable(definition));
    assert.deepEqual(readTable(socket, definition), definition);
  }));

const elementCases: readonly (readonly [string, SetType, readonly SetElement[]])[] = [
  ["names", { key: ["ifname"] }, [{ key: ["a-name-of-15-by"] }, { key: ["br0"] }]],
  [
    "addresses to addresses",
    { key: ["ipv4_addr", "inet_proto", "inet_service"], data: ["ipv4_addr", "inet_service"] },
    [
      { key: ["192.0.2.1", "tcp", 80], data: ["10.0.0.2", 8080] },
      { key: ["192.0.2.1", "udp", 53], data: ["10.0.0.3", 53] },
    ],
  ],
  [
    "IPv6",
    { key: ["ipv6_addr", "inet_service"], data: ["ipv6_addr"] },
    [{ key: ["2001:db8::1", 443], data: ["fd00::2"] }],
  ],
  [
    "adjacent intervals",
    { key: ["ipv4_addr"], interval: true },
    [{ key: ["0.0.0.0/8"] }, { key: ["10.0.0.0/8"] }, { key: ["11.0.0.0/8"] }],
  ],
  [
    "intervals up to the highest address",
    { key: ["ipv4_addr"], interval: true },
    [{ key: ["10.0.0.1"] }, { key: [{ from: "10.0.0.3", to: "10.0.0.9" }] }, { key: ["255.0.0.0/8"] }],
  ],
  ["the whole address space", { key: ["ipv6_addr"], interval: true }, [{ key: ["::/0"] }]],
  [
    "names with prefixes",
    { key: ["ifname", "ipv6_addr"], interval: true },
    [
      { key: ["br0", "fd00:1::/64"] },
      { key: ["br0", "fd00:2::/64"] },
      { key: ["br1", "fd00:1::5"] },
      { key: ["br2", { from: "fd00:1::5", to: "fd00:1::9" }] },
    ],
  ],
  [
    "ports",
    { key: ["inet_service"], interval: true },
    [{ key: [{ from: 8000, to: 8010 }] }, { key: [9000] }],
  ],
  [
    "verdicts",
    { key: ["nf_proto"], data: "verdict" },
    [
      { key: ["ipv4"], data: { verdict: "jump", chain: "other" } },
      { key: ["ipv6"], data: { verdict: "drop" } },
    ],
  ],
  [
    "catch-all",
    { key: ["mark"], data: ["mark"] },
    [
      { key: "*", data: [9] },
      { key: [1], data: [2] },
    ],
  ],
];

for (const [what, type, elements] of elementCases) {
  test(`elements: ${what}`, () =>
    inNamespace((socket) => {
      const name = { family: "inet", table: "t", set: "s" } as const;
      commit(socket, [...addTable(name), ...addChain({ ...name, chain: "other" }), ...addSet(name, type)]);
      commit(socket, addElements(name, type, elements));
      assert.deepEqual(sortElements(type, listElements(socket, name, type)), elements);
      for (const element of elements) commit(socket, deleteElements(name, type, [element]));
      assert.deepEqual(listElements(socket, name, type), []);
    }));
}

test("reports a set element's timeout and remaining lifetime", () =>
  inNamespace((socket, host) => {
    const name = { family: "inet", table: "t", set: "s" } as const;
    const type = { key: ["ipv4_addr"], timeoutMs: true } as const satisfies SetType;
    commit(socket, [...addTable(name), ...addSet(name, type)]);
    host.exec("nft", "add element inet t s { 10.0.0.1 timeout 60s }");
    const [element] = listElements(socket, name, type);
    assert.equal(element?.timeoutMs, 60_000);
    assert.ok((element?.expiresInMs ?? 0) > 50_000);
  }));
