import assert from "node:assert/strict";
import { test } from "node:test";
import { type ForeignChain, LinuxFacts } from "../../../src/linux/facts/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { FixedFacts } from "./fixed-facts.ts";

/** Runs `prepare` on a fresh host and lists the detected chains, e.g. `ip filter FORWARD: drops`. */
async function chainsOf(prepare: (host: TestNetns) => void): Promise<readonly string[]> {
  let chains: readonly ForeignChain[] = [];
  await withNetns(["host"], ({ host }) => {
    using facts = new LinuxFacts(host.path);
    assert.deepEqual(facts.foreignForwardChains(), []);
    prepare(host);
    chains = facts.foreignForwardChains();
  });
  return chains
    .map(
      ({ family, table, chain, acceptIn }) => `${family} ${table} ${chain}: ${acceptIn ? "drops" : "passes"}`,
    )
    .sort();
}

const nft = (...lines: readonly string[]) => {
  const chain = (policy: string) => `{ type filter hook forward priority 0; policy ${policy}; }`;
  const script = ["add table inet t", `add chain inet t f ${chain("accept")}`, ...lines];
  return (host: TestNetns) => {
    for (const line of script) host.exec("nft", line);
  };
};
const iptables = (...lines: readonly string[]) => {
  return (host: TestNetns) => {
    for (const line of lines) host.exec("iptables", ...line.split(" "));
  };
};
const f = (rule: string) => `add rule inet t f ${rule}`;

const rows: readonly (readonly [string, (host: TestNetns) => void, readonly string[]])[] = [
  ["weft's own table", ownTable, []],
  ["an empty chain", nft(), ["inet t f: passes"]],
  ["a drop policy", iptables("-P FORWARD DROP"), ["ip filter FORWARD: drops"]],
  ["a dormant table", nft(f("drop"), "add table inet t { flags dormant; }"), []],
  [
    "other hooks, families and types",
    (host) => {
      host.exec("iptables", "-P", "INPUT", "DROP");
      host.exec(
        "nft",
        "add table bridge b; add chain bridge b f { type filter hook forward priority 0; policy drop; }",
      );
      host.exec("nft", "add table ip n; add chain ip n p { type nat hook prerouting priority 0; }");
      host.exec("ip6tables", "-P", "FORWARD", "DROP");
    },
    ["ip6 filter FORWARD: drops"],
  ],
];

function ownTable(host: TestNetns): void {
  for (const table of ["weft", "weft-overlay"])
    host.exec(
      "nft",
      `add table inet ${table}; add chain inet ${table} f { type filter hook forward priority 0; policy drop; }`,
    );
}

for (const [what, prepare, expected] of rows)
  test(`detects third-party chains on the forward hook: ${what}`, async () => {
    assert.deepEqual(await chainsOf(prepare), expected);
  });

test("the fake host returns the firewall chains that a test configured", () => {
  const facts = new FixedFacts();
  assert.deepEqual(facts.foreignForwardChains(), []);
  facts.foreignChains = [{ family: "ip", table: "filter", chain: "FORWARD", acceptIn: "FORWARD" }];
  assert.deepEqual(facts.foreignForwardChains(), facts.foreignChains);
});
