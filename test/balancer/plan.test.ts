import assert from "node:assert/strict";
import { test } from "node:test";
import { addressForProxy, planMeshPort } from "../../src/balancer/index.ts";
import { parseAddress } from "../../src/core/index.ts";

test("only the host's own packets are translated at a loopback address", () => {
  const port = { protocol: "tcp", hostAddress: parseAddress("127.0.0.1"), hostPort: 80, port: 80 } as const;
  const [table] = planMeshPort(4, port, "round-robin", []);
  assert.ok(table?.kind === "nft-table");
  const { prerouting, output } = table.definition.chains;
  assert.deepEqual([prerouting?.rules.length, output?.rules.length], [2, 1]);
  assert.deepEqual(prerouting?.rules.slice(1), output?.rules);
});

test("the proxy has another loopback address for each IPv6 address", () => {
  const [one, other] = ["::1", "fd00::1"].map((text) => addressForProxy(parseAddress(text)));
  assert.match(`${one} ${other}`, /^127\.1\d\d\.\S+ 127\.1\d\d\./);
  assert.notEqual(one, other);
});
