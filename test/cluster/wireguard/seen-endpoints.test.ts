import assert from "node:assert/strict";
import { test } from "node:test";
import { endpointToRecord } from "../../../src/cluster/wireguard/seen-endpoints.ts";
import { parseAddress } from "../../../src/core/index.ts";

test("saves the IP and port a node's packets come from only if the node does not already advertise them", () => {
  const at = (address: string, port = 51820) => ({ address: parseAddress(address), port });
  const [advertised, otherPort, nat] = [at("192.0.2.1"), at("192.0.2.1", 4000), at("203.0.113.1")];
  const wireguard = { key: "", ...advertised, addresses: [advertised.address] };
  for (const [what, observed, recorded, wanted] of [
    ["a NAT", nat, undefined, nat],
    ["another port", otherPort, nat, otherPort],
    ["no traffic", undefined, nat, nat],
    ["an unroutable address", at("127.0.0.1"), nat, nat],
    ["nothing new", advertised, undefined, undefined],
    ["a leader behind the same NAT", advertised, nat, nat],
    ["a stale port", advertised, otherPort, undefined],
  ] as const)
    assert.deepEqual(endpointToRecord({ wireguard }, observed, recorded), wanted, what);
});
