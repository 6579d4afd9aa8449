import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError } from "../../../../src/core/index.ts";
import { gate } from "../../../linux/reconciler/reconciler-fixture.ts";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { deleteAll, type LifecycleStep, setUpSteps, tearDownSteps } from "../lifecycle.ts";
import { dumpState } from "../records/state-dump.ts";
import { onBoth, type World, type WorldOptions, withFakeHost } from "../world.ts";
import { Fault, type FaultKind, FaultyKernel, FaultyStore } from "./faults.ts";

async function settled(world: World): Promise<readonly string[]> {
  await world.settle();
  return dumpState(world);
}

/** Makes each operation fail in turn and checks that its step rolls back. Returns the failure count. */
async function failEach(world: World, fault: Fault, steps: readonly LifecycleStep[]): Promise<number> {
  let failures = 0;
  for (const { name, run } of steps) {
    const before = await settled(world);
    for (let at = 1; ; at++) {
      fault.arm(at);
      const error: unknown = await run(world).then(
        () => undefined,
        (reason: unknown) => reason,
      );
      fault.disarm();
      if (!fault.triggered || error === undefined) {
        assert.equal(error, undefined, `${name} without a fault`);
        break;
      }
      failures++;
      assert.ok(isWeftError(error), `${name}, fault at ${at}: ${error}`);
      assert.ok(["KERNEL", "STORE"].includes(error.code), error.message);
      assert.match(error.message, /ENOMEM|disk is full/);
      assert.deepEqual(await settled(world), before, `after ${name}, fault at ${at}: ${error.message}`);
    }
  }
  assert.deepEqual(world.events, []);
  return failures;
}

const kernelFault = new Fault();
onBoth(
  "a create throws and rolls back if any kernel operation fails",
  async (world) => {
    const empty = await settled(world);
    assert.ok((await failEach(world, kernelFault, setUpSteps)) > 40);
    assert.deepEqual(await world.controller.drift(), []);
    await deleteAll(world);
    assert.deepEqual(await settled(world), empty);
  },
  { kernel: (kernel) => new FaultyKernel(kernel, kernelFault) },
);

test("rolls back network and container setup if any database write fails", async () => {
  const fault = new Fault();
  await withFakeHost(
    async (world) => {
      const empty = await settled(world);
      assert.ok((await failEach(world, fault, setUpSteps)) > 6);
      await deleteAll(world);
      assert.deepEqual(await settled(world), empty);
    },
    { store: (store) => new FaultyStore(store, fault) },
  );
});

test("sandbox creation can be retried after failing on a full disk", async () => {
  const fault = new Fault();
  await withFakeHost(
    async (world) => {
      const { controller } = world;
      const network = await controller.createNetwork("bridge", "n1");
      const before = await settled(world);
      const options = { ports: ["80"], endpoints: [{ network, name: "e1" }] };
      fault.arm(1, "refused from then on");
      await assert.rejects(controller.createSandbox("c1", options), /disk is full/);
      assert.deepEqual(controller.sandboxes(), []);
      fault.disarm();
      assert.deepEqual(await settled(world), before);
      const sandbox = await controller.createSandbox("c1", options);
      assert.equal(sandbox.endpoints().length, 1);
      await sandbox.delete();
      assert.deepEqual(await settled(world), before);
    },
    { store: (store) => new FaultyStore(store, fault) },
  );
});

test("releases the name of a sandbox that is deleted mid-creation", () =>
  withFakeHost(async (world) => {
    const { controller, hand } = world;
    hand.addUplink("eth0");
    const { facts } = world.bare;
    assert.ok(facts instanceof FakeHostFacts);
    const network = await controller.createNetwork("macvlan", "lan", { options: { parent: "eth0" } });
    const probeDone = gate();
    const probeStarted = gate();
    facts.addressesInUse = async () => {
      probeStarted.open();
      await probeDone.opened; // no lock is held during the probe
      return [];
    };
    const first = controller.createSandbox("c1", { endpoints: [{ network }] });
    const rejected = assert.rejects(first, (error) => isWeftError(error, "SANDBOX_NOT_FOUND"));
    await probeStarted.opened;
    await controller.sandbox("c1").delete();
    const second = await controller.createSandbox("c1");
    probeDone.open();
    await rejected;
    assert.equal(controller.sandbox("c1").id, second.id);
    await assert.rejects(controller.createSandbox("c1"), (error) => isWeftError(error, "SANDBOX_EXISTS"));
    assert.deepEqual(world.events, []);
  }));

test("keeps published ports when a disconnect cannot be persisted", async () => {
  const fault = new Fault();
  await withFakeHost(
    async (world) => {
      for (const { run } of setUpSteps) await run(world);
      const before = await settled(world);
      const [leave] = tearDownSteps;
      fault.arm(1);
      await assert.rejects(async () => leave?.run(world), /disk is full/);
      fault.disarm();
      assert.deepEqual(await settled(world), before);
    },
    { store: (store) => new FaultyStore(store, fault) },
  );
});

test("rolls back setup if port publishing or DNS configuration fails", () =>
  withFakeHost(async (world) => {
    const fault = new Fault();
    world.resources.onAcquire = ({ type }) => {
      if (fault.next() !== undefined) throw new Error(`${type} cannot be had`);
    };
    for (const { name, run } of setUpSteps) {
      const before = await settled(world);
      for (let at = 1; ; at++) {
        fault.arm(at);
        const error: unknown = await run(world).then(
          () => undefined,
          (reason: unknown) => reason,
        );
        fault.disarm();
        if (!fault.triggered) break;
        assert.match(String(error), /cannot be had/);
        assert.deepEqual(await settled(world), before, `after ${name}, fault at ${at}`);
      }
    }
    assert.deepEqual(world.events, []);
  }));

/** Runs every step, ignoring any WeftError. */
async function runAllOf(world: World, steps: readonly LifecycleStep[]): Promise<void> {
  for (const { run } of steps) {
    // A step may fail because an earlier one did.
    await Promise.resolve()
      .then(() => run(world))
      .catch((error: unknown) => assert.ok(isWeftError(error), String(error)));
  }
  await world.controller.idle();
}

/** Runs `round` once per operation, with a fault injected at that operation. Returns the count. */
async function forEachOperation(
  kind: FaultKind,
  options: (fault: Fault) => WorldOptions,
  round: (world: World, fault: Fault) => Promise<void>,
): Promise<number> {
  const fault = new Fault();
  for (let at = 1; ; at++) {
    await withFakeHost((world) => {
      fault.arm(at, kind); // the controller is already open
      return round(world, fault);
    }, options(fault));
    if (!fault.triggered) return at - 1;
  }
}

const onKernel = (fault: Fault): WorldOptions => ({ kernel: (kernel) => new FaultyKernel(kernel, fault) });
const onStore = (fault: Fault): WorldOptions => ({ store: (store) => new FaultyStore(store, fault) });

for (const [what, options] of Object.entries({ kernel: onKernel, store: onStore })) {
  test(`recovers on restart, no matter when the ${what} started failing`, async () => {
    const rounds = await forEachOperation("refused from then on", options, async (world, fault) => {
      await runAllOf(world, [...setUpSteps, ...tearDownSteps]);
      fault.disarm();
      await world.kill();
      await world.settle();
      assert.deepEqual(await world.controller.drift(), []);
      await deleteAll(world);
      assert.deepEqual(await settled(world), emptyHost);
    });
    assert.ok(rounds > 15, `${rounds} rounds`);
  });

  for (const kind of ["crash before", "crash after"] as const) {
    test(`recovers on restart from a ${kind} any ${what} operation`, async () => {
      const rounds = await forEachOperation(kind, options, async (world, fault) => {
        const crashed = fault.crashed();
        const ended = runAllOf(world, [...setUpSteps, ...tearDownSteps]);
        await Promise.race([crashed, ended]);
        if (!fault.triggered) return;
        await drainEventLoop();
        fault.disarm();
        world.events.splice(0);
        await world.kill();
        await world.settle();
        assert.deepEqual(world.events, []);
        assert.deepEqual(await world.controller.drift(), []);
        assertUniqueAddresses(await dumpState(world));
        await deleteAll(world);
        assert.deepEqual(await settled(world), emptyHost);
      });
      assert.ok(rounds > 15, `${rounds} rounds`);
    });
  }
}

const emptyHost = [
  "sysctl net/ipv4/conf/all/accept_redirects = 1",
  "sysctl net/ipv4/ip_forward = 0",
  "sysctl net/ipv6/conf/all/forwarding = 0",
];

/** Lets the crashed controller's pending promises settle. */
async function drainEventLoop(): Promise<void> {
  for (let i = 0; i < 5; i++) await new Promise<void>((resolve) => setImmediate(resolve));
}

function assertUniqueAddresses(lines: readonly string[]): void {
  const addresses = lines.flatMap((line) => /^address \S+ \S+ (\S+)$/.exec(line)?.[1] ?? []);
  assert.equal(new Set(addresses).size, addresses.length);
}
