import assert from "node:assert/strict";
import { test } from "node:test";
import { compare, hostNetns, LinuxKernel, type NftTableObject } from "../../../../src/linux/kernel/index.ts";
import { nftables } from "../../../../src/linux/kernel/netlink/index.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";

const { accept, drop, ret, jump, match, meta, rule, set, verdictMap } = nftables;

type Definition = NftTableObject["definition"];

const forward = { type: "filter", hook: "forward", priority: 0, policy: "accept" } as const;

const first: Definition = {
  family: "inet",
  table: "weft",
  sets: {
    ifs: { key: ["ifname"] },
    nets: { key: ["ipv4_addr"] },
    verdicts: { key: ["nf_proto"], data: "verdict" },
  },
  chains: {
    forward: {
      hook: forward,
      rules: [
        rule("inet", [jump("user")]),
        rule("inet", [match(meta("iifname"), "in", set("ifs")), jump("inner")]),
        rule("inet", [verdictMap(meta("nfproto"), "verdicts")]),
      ],
    },
    inner: { rules: [rule("inet", [ret])] },
    user: { rules: [], kept: true },
  },
};

/** The table as another weft version might define it, with different sets, chains and priorities. */
const second: Definition = {
  ...first,
  sets: {
    ifs: { key: ["ifname"] },
    nets: { key: ["ipv6_addr"], interval: true },
    verdicts: { key: ["nf_proto"], data: "verdict" },
    more: { key: ["mark"] },
  },
  chains: {
    forward: {
      hook: { ...forward, priority: 5 },
      rules: [rule("inet", [jump("user")]), rule("inet", [jump("other")])],
    },
    other: { rules: [rule("inet", [drop])] },
    inner: { rules: [rule("inet", [accept])] },
    user: { rules: [], kept: true },
    output: { hook: { ...forward, hook: "output" }, rules: [] },
  },
};

const table = (definition: Definition): NftTableObject => ({
  kind: "nft-table",
  netns: hostNetns,
  definition,
});

const user = `
  add set inet weft mine { type ipv4_addr; }
  add element inet weft mine { 192.0.2.9 }
  add chain inet weft deeper
  add rule inet weft deeper counter drop
  add rule inet weft user ip saddr @mine jump deeper
  add rule inet weft user iifname @ifs tcp dport { 22, 80-90 } limit rate 5/second accept comment "mine"
  add rule inet weft user meta l4proto vmap { tcp : jump deeper, udp : drop }
`;

/** Returns nft's listing of the user's chains and set. */
const userObjects = (host: TestNetns) =>
  ["chain inet weft user", "chain inet weft deeper", "set inet weft mine"].map((what) =>
    host.exec("nft", `list ${what}`),
  );

const state = async (kernel: LinuxKernel, definition: Definition) => {
  const found = await kernel.read({ namespaces: [hostNetns], lookUp: [] });
  const existing = found.flatMap(({ object }) => (object.kind === "nft-table" ? [object] : []))[0];
  return existing === undefined ? "absent" : compare(table(definition), existing);
};

test("rebuilding weft's nftables table preserves an admin's custom rules", () =>
  withNetns(["host"], async ({ host }) => {
    using kernel = new LinuxKernel(host.path);
    const created = await kernel.apply([{ op: "create", object: table(first) }]);
    assert.deepEqual(created, [undefined]);
    for (const line of user.trim().split("\n")) host.exec("nft", line.trim());
    const before = userObjects(host);
    assert.equal(await state(kernel, first), "none");
    host.exec("nft", "add element inet weft verdicts { ipv4 : jump inner }");
    host.exec("nft", "add chain inet weft theirs { type filter hook input priority 0; }");
    assert.equal(await state(kernel, first), "rebuild", "a third-party base chain counts as drift");
    for (const [to, from] of [
      [second, first],
      [first, second],
      [first, first],
    ] as const) {
      const [outcome] = await kernel.apply([{ op: "change", object: table(to), previous: table(from) }]);
      assert.equal(outcome, undefined);
      assert.equal(await state(kernel, to), "none");
      assert.deepEqual(userObjects(host), before);
      assert.doesNotMatch(host.exec("nft", "list ruleset"), /chain theirs|elements = \{ ipv4/);
    }
    host.exec("nft", "add table inet weft { flags dormant; }");
    assert.equal(await state(kernel, first), "rebuild", "a dormant table counts as drift");
    await kernel.apply([{ op: "change", object: table(first), previous: table(first) }]);
    assert.equal(await state(kernel, first), "none");
    assert.deepEqual(userObjects(host), before);
    await kernel.apply([{ op: "delete", object: table(first) }]);
    assert.equal(host.exec("nft", "list ruleset"), "");
  }));

test("rebuilding weft's nftables table recreates a missing chain for custom rules", () =>
  withNetns(["host"], async ({ host }) => {
    using kernel = new LinuxKernel(host.path);
    const { user: _user, ...others } = first.chains;
    const withoutUser = { ...first, chains: { ...others, forward: { hook: forward, rules: [] } } };
    await kernel.apply([{ op: "create", object: table(withoutUser) }]);
    assert.equal(await state(kernel, first), "rebuild");
    const change = { op: "change", object: table(first), previous: table(withoutUser) } as const;
    assert.deepEqual(await kernel.apply([change]), [undefined]);
    assert.equal(await state(kernel, first), "none");
    host.exec("nft", "flush chain inet weft forward");
    host.exec("nft", "delete chain inet weft user");
    assert.equal(await state(kernel, first), "rebuild");
    assert.deepEqual(await kernel.apply([change]), [undefined]);
    assert.equal(await state(kernel, first), "none");
  }));
