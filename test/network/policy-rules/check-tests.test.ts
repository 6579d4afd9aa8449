import assert from "node:assert/strict";
import { test } from "node:test";
import { parse } from "yaml";
import { parseAddress } from "../../../src/core/index.ts";
import {
  digestsOf,
  failedTests,
  matrixOf,
  type Policy,
  type PolicyPeer,
  type PolicyTest,
  peerText,
  portsText,
  unmatchedSelectors,
} from "../../../src/network/policy-rules/index.ts";

const containers = Object.entries({ web: "web", proxy: "web", api: "api", db: "db" }).map(
  ([name, role], at) => ({
    name,
    addresses: [parseAddress(`10.1.0.${at + 2}`)],
    labels: digestsOf({ container: name, labels: { role } }),
  }),
);
const role = (name: string) => ({ labels: { role: name } });
const db: Policy = {
  ...{ name: "db", network: "app", select: role("db") },
  ingress: [
    {
      from: [role("api"), { cidr: "10.9.0.0/16", except: ["10.9.1.0/24"] }],
      ports: [5432, "9100-9105", "9106-9110"],
    },
  ],
  egress: [{ to: [{ dns: "*.example.org" }], ports: [443] }],
};

const cases: readonly (readonly [PolicyTest, failure?: string])[] = [
  [{ from: role("api"), port: 5432, expect: "allow" }],
  [{ from: { container: "api" }, port: "9100-9110", expect: "allow" }],
  [{ from: role("web"), port: 5432, expect: "deny" }],
  [{ from: role("nobody"), port: 5432, expect: "deny" }],
  [{ from: role("api"), expect: "deny" }],
  [{ from: { cidr: "10.9.1.0/24" }, port: 5432, expect: "deny" }],
  [{ to: { dns: "a.example.org" }, port: 443, expect: "allow" }],
  [{ from: role("web"), to: role("api"), expect: "allow" }],
  [{ from: role("api"), port: 5432, expect: "deny" }, "api would be able to reach db on port 5432"],
  [{ from: {}, port: 5432, expect: "deny" }, "api would be able to reach db on port 5432"],
  [
    { from: role("api"), port: "9100-9111", expect: "allow" },
    "api would not be able to reach db on port 9100-9111",
  ],
  [
    { from: role("api"), port: "9099-9110", expect: "allow" },
    "api would not be able to reach db on port 9099-9110",
  ],
  [{ from: role("web"), to: role("api"), expect: "deny" }, "web would be able to reach api with ping"],
  [
    { from: role("api"), port: "9110-9200", expect: "deny" },
    "api would be able to reach db on port 9110-9200",
  ],
  [
    { from: role("api"), port: "5432/udp", expect: "allow" },
    "api would not be able to reach db on port 5432/udp",
  ],
  [{ from: role("api"), expect: "allow" }, "api would not be able to reach db with ping"],
  [
    { from: { cidr: "10.9.0.0/16" }, port: 5432, expect: "allow" },
    "10.9.1.0 would not be able to reach db on port 5432",
  ],
  [{ from: { cidr: "0.0.0.0/0" }, port: 5432, expect: "deny" }, "api would be able to reach db on port 5432"],
  [
    { to: { dns: "example.org" }, port: 443, expect: "allow" },
    "db would not be able to reach example.org on port 443",
  ],
];

test("checks a policy's allow/deny assertions against every matching peer and port", () => {
  for (const mode of ["enforce", "audit"] as const)
    for (const [one, failure] of cases)
      assert.deepEqual(
        failedTests([{ ...db, mode, tests: [one] }], containers),
        failure ? [{ policy: "db", path: "tests.0", text: `test failed: ${failure}` }] : [],
        JSON.stringify(one),
      );
});

test("policy assertions account for overlap between DNS names, CIDRs and containers", () => {
  const fails = (rule: PolicyPeer, to: PolicyPeer, expect: PolicyTest["expect"] = "deny") =>
    failedTests([{ ...db, egress: [{ to: [rule] }], tests: [{ to, port: 443, expect }] }], containers)
      .length > 0;
  const [anywhere, name, one] = [
    { cidr: "0.0.0.0/0", except: ["10.0.0.0/8"] },
    { dns: "a.example.org" },
    { cidr: "1.1.1.1" },
  ];
  assert.deepEqual(
    [
      fails(anywhere, name),
      fails(name, { dns: "*.example.org" }),
      fails({ dns: "*" }, one),
      fails(role("api"), { cidr: "10.1.0.0/24" }),
    ],
    [true, true, true, true],
  );
  assert.deepEqual(
    [fails({ dns: "*" }, one, "allow"), fails({ dns: "*" }, role("api")), fails(name, { dns: "b.org" })],
    [true, false, false],
  );
  assert.deepEqual(
    [fails(anywhere, name, "allow"), fails(name, one), fails({ cidr: "10.9.0.0/16" }, name)],
    [false, false, false],
  );
});

test("rejects a policy assertion as too broad when too many rules match its port", () => {
  const failures = (portAt: (at: number) => number) => {
    const ingress = Array.from({ length: 2000 }, (_, at) => ({
      from: [{ cidr: `10.${at >> 7}.${2 * (at & 127)}.0/24` }],
      ports: [portAt(at)],
    }));
    return failedTests(
      [{ ...db, ingress, tests: [{ from: { cidr: "0.0.0.0/0" }, port: 5432, expect: "deny" }] }],
      containers,
    ).map(({ text }) => text);
  };
  assert.deepEqual(
    [failures((at) => at + 1), failures(() => 5432)],
    [[], ["the test matches too many rules. Use a smaller cidr or fewer ports"]],
  );
});

test("points out each policy selector that matches no container", () => {
  const policy: Policy = {
    ...db,
    select: role("bd"),
    egress: [{ to: [{}, role("api"), { service: "log" }, { dns: "a.org" }] }],
    tests: [{ to: { stack: "shop" }, expect: "deny" }],
  };
  assert.deepEqual(
    unmatchedSelectors(policy, containers).map(({ path }) => path),
    ["select", "egress.0.to.2", "tests.0.to"],
  );
});

test("the connectivity matrix groups containers that policies treat identically", () => {
  const { groups, ports } = matrixOf([db], containers, 100);
  const rows = ports.map(
    (row, at) =>
      `${groups[at]?.members}: ${row.map((cell) => (cell === undefined ? "." : cell === "all" ? cell : `[${cell.map(portsText)}]`)).join(" ")}`,
  );
  assert.deepEqual(rows, [
    "api: all [5432,9100-9110] all all all all",
    "db: [] [] [] [] [443] []",
    "proxy,web: all [] all all all all",
    "10.9.0.0/16 except 10.9.1.0/24: all [5432,9100-9110] all . . .",
    "*.example.org: . . . . . .",
    "outside: all [] all . . .",
  ]);
  assert.equal(
    matrixOf([{ ...db, ingress: [{ from: [{ cidr: "10.1.0.2" }] }] }], containers, 100).groups.filter(
      ({ kind }) => kind === "containers",
    ).length,
    3,
  );
});

test("a policy's from/to selector round-trips through YAML", () => {
  const peers: readonly PolicyPeer[] = [
    {},
    { dns: "*.a.org" },
    { cidr: "::/0", except: ["fd01::/64"] },
    { cidr: "10.0.0.0/8" },
    { container: "1e3" },
    { labels: { "a: b": "true", null: "x, y" } },
  ];
  for (const peer of peers) assert.deepEqual(parse(peerText(peer)), peer);
});
