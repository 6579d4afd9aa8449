import assert from "node:assert/strict";
import { test } from "node:test";
import { avoidNodePrefixes } from "../../../src/cluster/ipam/node-prefixes.ts";
import type { NodeRecord } from "../../../src/cluster/records/records.ts";
import { overlaps, parseAddress, parsePrefix, WeftError } from "../../../src/core/index.ts";
import { parseAddressPools } from "../../../src/network/ipam/index.ts";

/** Builds a minimal node record. A trailing ">" marks a routed prefix. */
function node(
  hostname: string,
  role: NodeRecord["role"],
  prefixes: readonly string[],
  address = "192.0.2.1",
  vtep = address,
) {
  const select = (isRoute: boolean) =>
    prefixes.filter((one) => one.endsWith(">") === isRoute).map((one) => parsePrefix(one.replace(">", "")));
  const used = { taken: select(false), routed: select(true) };
  const part: Partial<NodeRecord> = {
    hostname,
    role,
    used,
    address: parseAddress(address),
    vtep: parseAddress(vtep),
  };
  return part as NodeRecord; // avoidNodePrefixes() reads no other field
}

/** Picks one of the four /24s in 10.0.0.0/22. The first `allocated` are taken. */
function choose(nodes: readonly NodeRecord[], allocated = 0): string {
  const pools = parseAddressPools([{ base: "10.0.0.0/22", size: 24 }])[4];
  const subnets = [0, 1, 2, 3].slice(allocated).map((third) => parsePrefix(`10.0.${third}.0/24`));
  return avoidNodePrefixes(nodes, pools, ({ taken, routed }) => {
    const free = subnets.find((subnet) => ![...taken, ...routed].some((one) => overlaps(one, subnet)));
    if (free === undefined) throw new WeftError("POOLS_EXHAUSTED", "none is free");
    return free;
  });
}

test("picks a subnet that does not overlap any node's addresses or routes", () => {
  const manager = node("boss", "manager", ["10.0.0.2/32"]);
  assert.equal(choose([manager, node("a", "worker", ["10.0.1.128/25>"])]), "10.0.2.0/24");
  assert.equal(choose([manager, node("a", "worker", [], "10.0.1.1", "10.0.2.1")]), "10.0.3.0/24");
});

test("fails to allocate a subnet when host subnets use up the address pool", () => {
  const large = node("boss", "worker", ["10.0.0.0/22"]);
  assert.throws(
    () => choose([node("a", "worker", ["10.0.0.2/32"]), large]),
    /10.0.0.0\/22, which is in use on node boss/,
  );
  const half = node("a", "worker", ["10.0.2.1/32", "10.0.2.2/32", "10.0.3.1/32"]);
  assert.throws(() => choose([half], 2), { code: "POOLS_EXHAUSTED" });
});
