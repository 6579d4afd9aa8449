import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, parseInterfaceAddress, parseMac, parsePrefix } from "../../../src/core/index.ts";
import type { NewSandbox } from "../../../src/network/cnm/index.ts";
import type {
  Driver,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
} from "../../../src/network/drivers/index.ts";
import { seededRandom } from "../cnm/deterministic.ts";
import { dumpState } from "../cnm/records/state-dump.ts";
import { onBoth, type World, type WorldOptions } from "../cnm/world.ts";

/** A driver under test, and how to create its networks. */
export interface DriverUnderTest {
  readonly name: string;
  readonly world?: () => WorldOptions;
  readonly sandbox?: NewSandbox;
  /** Driver options for the test networks. */
  readonly options?: Readonly<Record<string, string>>;
  /** Creates the host links that the networks depend on. */
  readonly prepare?: (world: World) => void;
  /** Creates a standalone driver instance for the planning tests. */
  readonly driver: () => Driver;
  /** Lists any state left behind in the driver. */
  readonly leftovers?: (world: World) => readonly string[];
}

/** Defines the conformance tests that every native or plugin network driver must pass. */
export function driverCompliance(subject: DriverUnderTest): void {
  const { name, sandbox = {}, prepare = () => {} } = subject;
  const createNetwork = ({ controller }: World) =>
    controller.createNetwork(name, "net", subject.options === undefined ? {} : { options: subject.options });
  const options = () => subject.world?.() ?? {};
  const assertNoLeftovers = async (world: World, before: readonly string[]) => {
    await world.settle();
    assert.deepEqual(await dumpState(world), before);
    assert.deepEqual(subject.leftovers?.(world) ?? [], []);
    assert.deepEqual(world.events, []);
  };

  onBoth(
    `a full ${name} network and endpoint lifecycle leaves nothing behind`,
    async (world) => {
      prepare(world);
      const before = await dumpState(world);
      const network = await createNetwork(world);
      const endpoint = await network.createEndpoint("e1");
      const box = await world.controller.createSandbox("c1", sandbox);
      await endpoint.join(box);
      assert.deepEqual(await world.controller.drift(), []);
      assert.equal((await endpoint.info()).sandbox, box.id);
      await endpoint.leave();
      assert.equal((await endpoint.info()).sandbox, undefined);
      await endpoint.join(box);
      await endpoint.leave();
      await endpoint.delete();
      await network.delete();
      await box.delete();
      await assertNoLeftovers(world, before);
    },
    options(),
  );

  onBoth(
    `deleting a sandbox on a ${name} network deletes its endpoints`,
    async (world) => {
      prepare(world);
      const before = await dumpState(world);
      const network = await createNetwork(world);
      const box = await world.controller.createSandbox("c1", sandbox);
      await box.connect(network);
      await box.delete();
      await network.delete();
      await assertNoLeftovers(world, before);
    },
    options(),
  );

  onBoth(
    `a ${name} network survives a restart and a crash unchanged, and can be deleted afterwards`,
    async (world) => {
      prepare(world);
      const before = await dumpState(world);
      const network = await createNetwork(world);
      const box = await world.controller.createSandbox("c1", sandbox);
      await box.connect(network, { name: "e1" });
      await world.settle();
      const expected = await dumpState(world);
      await world.restart();
      await world.settle();
      assert.deepEqual(await dumpState(world), expected);
      await world.kill();
      await world.settle();
      assert.deepEqual(await dumpState(world), expected);
      assert.deepEqual(await world.controller.drift(), []);
      await world.controller.network("net").endpoint("e1").delete({ force: true });
      await world.controller.sandbox("c1").delete();
      await world.controller.network("net").delete();
      await assertNoLeftovers(world, before);
    },
    options(),
  );

  test(`the ${name} driver's plan methods are pure functions`, async () => {
    const driver = subject.driver();
    const { network: request, endpoint } = sample(driver, subject.options);
    const driverState = await driver.createNetwork(request, []);
    const network = { ...request, driverState };
    const joined = await driver.join(network, endpoint, { sandboxId: network.id, netns: "/n/c1" });
    const join: DriverJoin = { sandboxId: network.id, netns: "/n/c1", ifname: "eth0", publishes: false };
    const plans = () => [driver.planNetwork(network), driver.planEndpoint(network, endpoint, join, joined)];
    const first = plans();
    deepFreeze([network, endpoint, join, joined]);
    assert.deepEqual(plans(), first);
    // The plan must be the same after the records round-trip through the store.
    const copied = JSON.parse(JSON.stringify({ network, endpoint, join, joined }));
    assert.deepEqual(
      [
        subject.driver().planNetwork(copied.network),
        subject.driver().planEndpoint(copied.network, copied.endpoint, copied.join, copied.joined),
      ],
      first,
    );
  });
}

function sample(
  driver: Driver,
  options: Readonly<Record<string, string>> = {},
): { readonly network: DriverNetwork; readonly endpoint: DriverEndpoint } {
  const random = seededRandom("compliance");
  const network: DriverNetwork = {
    id: newId(random),
    name: "net",
    options,
    internal: false,
    ipv4: true,
    ipv6: false,
    pools: [
      {
        family: 4,
        pool: parsePrefix("10.7.0.0/24"),
        gateway: parseInterfaceAddress("10.7.0.1/24"),
        auxAddresses: {},
      },
    ],
    driverState: {},
  };
  const sharesMac = driver.assignsMac?.(network) === true;
  return {
    network,
    endpoint: {
      id: newId(random),
      name: "e1",
      options: {},
      addresses: [parseInterfaceAddress("10.7.0.2/24")],
      macAddress: sharesMac ? undefined : parseMac("02:00:00:00:00:02"),
    },
  };
}

function deepFreeze(value: unknown): void {
  if (typeof value !== "object" || value === null || Object.isFrozen(value)) return;
  Object.freeze(value);
  for (const member of Object.values(value)) deepFreeze(member);
}
