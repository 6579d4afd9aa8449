import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import { MemoryKernel, noGuard } from "../../../../src/linux/kernel/index.ts";
import {
  dryRunDriver,
  dryRunIpamDriver,
  dryRunOverlay,
} from "../../../../src/network/cnm/dry-run/dry-run-drivers.ts";
import { dryRunFacts } from "../../../../src/network/cnm/dry-run/dry-run-host.ts";
import { withOverrides } from "../../../../src/network/cnm/dry-run/with-overrides.ts";
import { driverEndpoint, driverNetwork } from "../../../../src/network/cnm/plans/driver-views.ts";
import { OverlayDriver } from "../../../../src/network/drivers/index.ts";
import { asIpamDriver, NullAllocator } from "../../../../src/network/ipam/index.ts";
import { FixedFacts } from "../../../linux/facts/fixed-facts.ts";
import { plainHost } from "../../drivers/bridge-facts.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { endpointRecord, networkRecord } from "../samples.ts";

const network = driverNetwork(networkRecord("net"));
const endpoint = driverEndpoint(endpointRecord("net", "web"));
const unplannable = { code: "FEATURE_MISSING" };
const forbidden = () => assert.fail("must not be called in a dry run");

test("overrides members of a frozen object without breaking access to private fields", () => {
  class Counter {
    readonly name: string = "real";
    readonly #count = 7;
    count() {
      return this.#count;
    }
  }
  const real = new Counter();
  Object.freeze(real);
  const view = withOverrides(real, { name: "view" });
  assert.deepEqual([view.name, view.count()], ["view", 7]);
});

test("a dry-run driver computes the same host configuration as the real driver, without side effects", async () => {
  const real = new OverlayDriver(plainHost, {
    ...overlayFacts(),
    joinNetwork: forbidden,
    leaveNetwork: forbidden,
  });
  const driver = dryRunDriver(real);
  const { cluster } = driver;
  assert.ok(cluster !== undefined);
  assert.deepEqual(cluster.planHost("guard"), real.cluster.planHost("guard"));
  assert.equal(driver.ports, real.ports);
  await assert.rejects(driver.createNetwork(network, []), unplannable);
  await assert.rejects(cluster.enterMesh(network), unplannable);
  await driver.leave(network, endpoint);
  await cluster.leaveMesh(network);
});

test("a dry run never allocates or releases IPAM or cluster addresses", async () => {
  const real = { ...asIpamDriver(new NullAllocator()), releasePool: forbidden, releaseAddress: forbidden };
  const ipam = dryRunIpamDriver(real);
  await assert.rejects(
    ipam.requestPool({ addressSpace: "", options: {}, exclude: [], family: 4 }),
    unplannable,
  );
  await assert.rejects(ipam.requestAddress("pool", { options: {} }), unplannable);
  await ipam.releasePool("pool");
  await ipam.releaseAddress("pool", parseAddress("10.0.0.2"));

  const overlay = dryRunOverlay({ ...overlayFacts(), leaveNetwork: forbidden });
  await assert.rejects(overlay.joinNetwork(network, endpoint.id), unplannable);
  await overlay.leaveNetwork(network, endpoint.id);
});

test("a dry run does not probe or watch the real host", async () => {
  const real = withOverrides(new FixedFacts(), {
    addressesInUse: forbidden,
    guardAddresses: forbidden,
    watchResolvConf: forbidden,
    watchHost: forbidden,
    close: forbidden,
  });
  const facts = dryRunFacts(real, new MemoryKernel(), new Set());
  const probe = { addresses: [], ours: [], windowMs: 1, shouldStop: () => true };
  assert.deepEqual(await facts.addressesInUse("eth0", probe), []);
  assert.equal(facts.guardAddresses("eth0", probe), noGuard);
  facts.watchResolvConf(forbidden);
  facts.watchHost(forbidden);
  facts.close();
});
