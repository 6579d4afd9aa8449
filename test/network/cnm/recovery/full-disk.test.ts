// Simulates the disk filling up at each transaction of an operation. Once space is available again, the
// failed operation must have left nothing behind.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Id,
  isWeftError,
  macFromIpv4,
  parseAddress,
  parseIpv4,
  WeftError,
} from "../../../../src/core/index.ts";
import { DirStore, type Store, type Transaction } from "../../../../src/core/store/index.ts";
import type { Controller, Network } from "../../../../src/network/cnm/index.ts";
import { type OverlayFacts, overlayOption } from "../../../../src/network/drivers/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { type World, withFakeHost } from "../world.ts";

/**
 * A disk that accepts `capacity` more transactions and then fails all writes. With `allowsUpdates`, only
 * writes that add a key fail.
 */
interface Disk {
  capacity: number;
  readonly allowsUpdates: boolean;
}

class DiskStore extends DirStore {
  readonly #disk: Disk;

  constructor(store: Store, disk: Disk) {
    super(store, "disk/");
    this.#disk = disk;
  }

  override transact<T>(work: (transaction: Transaction) => T): Promise<T> {
    return super.transact((transaction) => {
      const before = new Set(Array.from(transaction.range(""), ({ key }) => key));
      const result = work(transaction);
      const adds = [...transaction.range("")].some(({ key }) => !before.has(key));
      if (this.#disk.capacity-- <= 0 && (adds || !this.#disk.allowsUpdates))
        throw new WeftError("DISK_FULL", "the disk is full");
      return result;
    });
  }
}

const someId = "5".repeat(64) as Id; // 64 hex digits

function createOverlay(controller: Controller, number: number): Promise<Network> {
  return controller.createNetwork("overlay", `n${number}`, {
    options: { [overlayOption.vni]: `7000${number}` },
    ipam: { subnets: [{ subnet: `10.7.${number}.0/24` }] },
  });
}

/** Adds a remote endpoint. The controller writes its record lazily, so that write stays pending. */
function addRemoteEndpoint(controller: Controller, network: Id): Promise<void> {
  const address = parseIpv4("10.7.1.77");
  const location = {
    addresses: [address],
    macAddress: macFromIpv4(address),
    vtep: parseAddress("192.0.2.2"),
  };
  return controller.updateRemotes([
    { kind: "endpoint", endpoint: { id: someId, network, node: someId, names: [], ...location } },
  ]);
}

/** An operation under test. On success it returns a function that undoes it. */
type Operation = (
  controller: Controller,
  networks: readonly [Network, Network],
) => Promise<() => Promise<unknown>>;

const operations: Readonly<Record<string, Operation>> = {
  "a sandbox on two networks": async (controller, networks) => {
    const sandbox = await controller.createSandbox("c", {
      endpoints: networks.map((network) => ({ network })),
    });
    return () => sandbox.delete();
  },
  "a new network": async (controller) => {
    const network = await controller.createNetwork("bridge", "more");
    return () => network.delete();
  },
  "a routing mesh port": async (controller, [{ id: network }]) => {
    const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
    const vips = [parseAddress("10.7.1.200")];
    await controller.setServices([
      { id: someId, network, name: "web", aliases: [], vips, balance: "client", ports },
    ]);
    return () => controller.setServices([]);
  },
};

/** Fires all of the controller's timers several times. */
async function runTimers(world: World): Promise<void> {
  for (let round = 0; round < 6; round++) await world.settle();
}

/** Runs one case and returns whether the disk filled up during the operation. */
async function runCase(operation: Operation, capacity: number, allowsUpdates: boolean): Promise<boolean> {
  const disk: Disk = { capacity: Number.POSITIVE_INFINITY, allowsUpdates };
  const joined = new Set<Id>();
  const facts = overlayFacts();
  const overlay: OverlayFacts = {
    ...facts,
    joinNetwork: (network, user) => {
      joined.add(user);
      return facts.joinNetwork(network, user);
    },
    leaveNetwork: (_network, user) => joined.delete(user),
  };
  let wasFull = false;
  const body = async (world: World) => {
    const { controller } = world;
    const networks = [await createOverlay(controller, 1), await createOverlay(controller, 2)] as const;
    await world.settle();
    await addRemoteEndpoint(controller, networks[0].id);
    disk.capacity = capacity;
    const undo = await operation(controller, networks).catch((error: unknown) => {
      assert.ok(isWeftError(error, "DISK_FULL"), String(error));
    });
    wasFull = disk.capacity < 0;
    await runTimers(world);
    disk.capacity = Number.POSITIVE_INFINITY;
    await undo?.();
    await runTimers(world);

    assert.deepEqual([[...joined], controller.sandboxes()], [[], []], `after ${capacity} transactions`);
    await controller.updateRemotes([{ kind: "end", id: someId }]);
    for (const network of networks) await network.delete();
    await runTimers(world);
    const left = Array.from(world.bare.store.range("disk/"), ({ key }) => key);
    assert.deepEqual(
      left.filter((key) => /network|endpoint|sandbox|lease|service|remote/.test(key)),
      [],
    );
    await createOverlay(controller, 1);
    assert.deepEqual(await controller.drift(), []);
  };
  await withFakeHost(body, { overlay, selfRepair: true, store: (store) => new DiskStore(store, disk) });
  return wasFull;
}

for (const [name, operation] of Object.entries(operations))
  for (const allowsUpdates of [true, false])
    test(`cleans up after failing to create ${name} when a full disk rejects ${allowsUpdates ? "additions" : "all writes"}`, async () => {
      let capacity = 0;
      while (await runCase(operation, capacity, allowsUpdates)) capacity++;
      assert.ok(capacity > 0);
    });

test("a queued database write does not prevent deleting a sandbox on a full disk", () => {
  const disk: Disk = { capacity: Number.POSITIVE_INFINITY, allowsUpdates: true };
  return withFakeHost(
    async (world) => {
      const network = await createOverlay(world.controller, 1);
      const sandbox = await world.controller.createSandbox("c", { endpoints: [{ network }] });
      disk.capacity = 0;
      await addRemoteEndpoint(world.controller, network.id);
      await sandbox.delete();
      await world.controller.idle();
      assert.deepEqual(
        [...world.bare.store.range("disk/sandboxes/"), ...world.bare.store.range("disk/remotes/")],
        [],
      );
      disk.capacity = Number.POSITIVE_INFINITY;
      await world.settle();
      assert.equal([...world.bare.store.range("disk/remotes/")].length, 1);
    },
    { overlay: overlayFacts(), store: (store) => new DiskStore(store, disk) },
  );
});
