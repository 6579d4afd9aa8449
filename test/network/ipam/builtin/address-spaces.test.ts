import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { describe, it } from "node:test";
import { parseAddressPools, uniqueLocalPool } from "../../../../src/network/ipam/index.ts";
import { errorWith } from "../error-with.ts";

describe("parseAddressPools", () => {
  it("sorts pools, groups them by address family and drops nested ones", () => {
    const pools = parseAddressPools([
      { base: "10.20.0.0/16", size: 24 },
      { base: "fd00:2::/48", size: 64 },
      { base: "10.10.0.0/16", size: 24 },
      { base: "10.20.128.0/17", size: 26 },
      { base: "10.20.0.0/16", size: 20 },
      { base: "fd00:1::/48", size: 64 },
    ]);
    assert.deepEqual(pools, {
      4: [
        { base: "10.10.0.0/16", size: 24 },
        { base: "10.20.0.0/16", size: 24 },
      ],
      6: [
        { base: "fd00:1::/48", size: 64 },
        { base: "fd00:2::/48", size: 64 },
      ],
    });
  });

  it("clears host bits, as Docker does", () => {
    const pools = parseAddressPools([
      { base: "172.17.0.0/12", size: 20 },
      { base: "fd00:1::7/48", size: 64 },
    ]);
    assert.deepEqual(pools, {
      4: [{ base: "172.16.0.0/12", size: 20 }],
      6: [{ base: "fd00:1::/48", size: 64 }],
    });
  });

  const invalid = [
    [
      { base: "10.0.0.0/24", size: 16 },
      "network at index 1 (10.0.0.0/24) has a smaller prefix (/24) than the target size of that pool (/16)",
    ],
    [
      { base: "ten", size: 16 },
      'network at index 1 (ten) is not a subnet: invalid CIDR "ten": expected ADDRESS/LENGTH',
    ],
    [
      { base: "10.0.0.0/8", size: 33 },
      "network at index 1 (10.0.0.0/8) has invalid size 33: must be a prefix length between 1 and 32",
    ],
    [
      { base: "fd00::/48", size: 0 },
      "network at index 1 (fd00::/48) has invalid size 0: must be a prefix length between 1 and 128",
    ],
  ] as const;
  for (const [entry, message] of invalid) {
    it(`rejects ${entry.base} with size ${entry.size}`, () => {
      const entries = [{ base: "192.168.0.0/16", size: 24 }, entry];
      assert.throws(() => parseAddressPools(entries), errorWith("INVALID_POOL", message));
    });
  }
});

describe("uniqueLocalPool", () => {
  it("derives a ULA /48 from 40 bits of the host ID's hash, split into /64 subnets", () => {
    const hash = createHash("sha256").update("host-1").digest("hex");
    const digits = `fd${hash.slice(6, 16)}`;
    const groups = [digits.slice(0, 4), digits.slice(4, 8), digits.slice(8, 12)];
    const canonical = groups.map((group) => Number.parseInt(group, 16).toString(16)).join(":");
    assert.deepEqual(uniqueLocalPool("host-1"), { base: `${canonical}::/48`, size: 64 });
    assert.notDeepEqual(uniqueLocalPool("host-2"), uniqueLocalPool("host-1"));
  });
});
