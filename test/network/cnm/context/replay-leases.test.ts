import assert from "node:assert/strict";
import { test } from "node:test";
import type { CnmContext } from "../../../../src/network/cnm/context/context.ts";
import { replayLeases } from "../../../../src/network/cnm/context/replay-leases.ts";
import { NetworkRecord } from "../../../../src/network/cnm/records/records.ts";
import {
  allocateNetwork,
  asIpamDriver,
  BuiltinAllocator,
  parseNetworkConfig,
} from "../../../../src/network/ipam/index.ts";
import { networkRecord } from "../samples.ts";

test("replays a network's IP range to an IPAM driver that lost its state", async () => {
  const newDriver = () => asIpamDriver(new BuiltinAllocator({ hostId: "host-1" }));
  const subnets = [{ subnet: "10.0.0.0/24", ipRange: "10.0.0.128/25" }];
  const pools = await allocateNetwork(newDriver(), {
    pools: parseNetworkConfig({ enableIpv4: true, enableIpv6: false, subnets }),
    addressSpace: "LocalDefault",
    options: {},
    reserved: [],
    skipGateway: [4],
  });
  const context: unknown = {
    tables: { networks: { all: () => [NetworkRecord.parse(networkRecord("blue", { pools }))] } },
    store: { range: () => [] },
    events: { emit: ({ error }: { error: unknown }) => assert.ifError(error) },
  };
  const restarted = newDriver();
  await replayLeases(context as CnmContext, restarted); // partial stub
  const { address } = await restarted.requestAddress(pools[0]?.poolId ?? "", { options: {} });
  assert.equal(address, "10.0.0.128/24");
});
