import assert from "node:assert/strict";
import { test } from "node:test";
import { type Family, type IpAddress, parseAddress } from "../../../../src/core/index.ts";
import { allocateAddress } from "../../../../src/network/cnm/endpoints/allocate-address.ts";
import { Tables } from "../../../../src/network/cnm/records/tables.ts";
import {
  allocateNetwork,
  asIpamDriver,
  BuiltinAllocator,
  parseNetworkConfig,
} from "../../../../src/network/ipam/index.ts";
import { errorWith } from "../../ipam/error-with.ts";
import { idOf, networkRecord } from "../samples.ts";

/** Returns an allocator for a network with two small IPv4 subnets and one IPv6 subnet. */
async function setUp() {
  const driver = asIpamDriver(new BuiltinAllocator({ hostId: "host-1" }));
  const subnets = [{ subnet: "10.0.0.0/30" }, { subnet: "10.0.1.0/30" }, { subnet: "fd00::/64" }];
  const pools = await allocateNetwork(driver, {
    pools: parseNetworkConfig({ enableIpv4: true, enableIpv6: true, subnets }),
    addressSpace: "LocalDefault",
    options: {},
    reserved: [],
    skipGateway: [],
  });
  const context = { ipamDrivers: new Map([["default", driver]]), tables: new Tables() };
  const network = networkRecord("blue", { ipv6: true, pools });
  return (family: Family, requested?: IpAddress, avoidedAddresses?: readonly IpAddress[]) =>
    allocateAddress(context, network, family, { requested, avoidedAddresses });
}

test("allocates from each pool in order until all are exhausted", async () => {
  const allocate = await setUp();
  assert.deepEqual(await allocate(4), { poolId: "LocalDefault/10.0.0.0/30", address: "10.0.0.2/30" });
  assert.deepEqual(await allocate(4), { poolId: "LocalDefault/10.0.1.0/30", address: "10.0.1.2/30" });
  await assert.rejects(
    allocate(4),
    errorWith(
      "NO_AVAILABLE_ADDRESSES",
      `no available IPv4 addresses on this network's address pools: blue (${idOf("blue")})`,
    ),
  );
  assert.equal((await allocate(6))?.address, "fd00::2/64");
});

test("allocates from avoidedAddresses only when no other address is free", async () => {
  const allocate = await setUp();
  const avoided = ["10.0.0.2", "fd00::2", "fd00::4"].map(parseAddress);
  const taken: unknown[] = [];
  for (const family of [4, 4, 6, 6, 6] as const)
    taken.push((await allocate(family, undefined, avoided))?.address);
  assert.deepEqual(taken, ["10.0.1.2/30", "10.0.0.2/30", "fd00::3/64", "fd00::5/64", "fd00::6/64"]);
  assert.equal((await allocate(6))?.address, "fd00::2/64", "the skipped address is still free");
});

test("allocates a requested address from the pool that contains it", async () => {
  const allocate = await setUp();
  const requested = parseAddress("10.0.1.2");
  assert.deepEqual(await allocate(4, requested), {
    poolId: "LocalDefault/10.0.1.0/30",
    address: "10.0.1.2/30",
  });
  await assert.rejects(allocate(4, requested), errorWith("ADDRESS_IN_USE", "Address already in use"));
});

for (const text of ["10.0.2.1", "fd00::5"]) {
  test(`rejects ${text}, which is outside the network's IPv4 pools`, async () => {
    const allocate = await setUp();
    await assert.rejects(
      allocate(4, parseAddress(text)),
      errorWith(
        "INVALID_IPAM_CONFIG",
        `invalid address ${text}: It does not belong to any of this network's subnets`,
      ),
    );
  });
}
