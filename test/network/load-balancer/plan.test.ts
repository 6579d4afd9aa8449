import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { addressForProxy, planExposedVip, planMeshPort } from "../../../src/network/load-balancer/index.ts";

test("DNAT for a port published on loopback applies only to locally generated packets", () => {
  const port = { protocol: "tcp", hostAddress: parseAddress("127.0.0.1"), hostPort: 80, port: 80 } as const;
  const [table] = planMeshPort(4, port, "round-robin", []);
  assert.ok(table?.kind === "nft-table");
  const { prerouting, output } = table.definition.chains;
  assert.deepEqual([prerouting?.rules.length, output?.rules.length], [2, 1]);
  assert.deepEqual(prerouting?.rules.slice(1), output?.rules);
});

test("gives each IPv6 host address its own 127.x address for the userland proxy", () => {
  const [one, other] = ["::1", "fd00::1"].map((text) => addressForProxy(parseAddress(text)));
  assert.match(`${one} ${other}`, /^127\.1\d\d\.\S+ 127\.1\d\d\./);
  assert.notEqual(one, other);
});

test("the host's DNAT rules for a service VIP apply only to locally generated traffic", () => {
  const targets = ["10.0.0.3", "10.0.0.4"].map((text) => ({ address: parseAddress(text), weight: 1 }));
  const planFor = (client: string) => planExposedVip(parseAddress("10.0.0.2"), "client", targets, client);
  const [table] = planFor("one");
  assert.ok(table?.kind === "nft-table");
  assert.deepEqual(
    Object.values(table.definition.chains).flatMap(({ hook }) => hook?.hook ?? []),
    ["output"],
  );
  assert.equal(new Set([..."abcdefgh"].map((client) => JSON.stringify(planFor(client)))).size, 2);
});
