import assert from "node:assert/strict";
import { type ErrorCode, isWeftError } from "../../../../src/core/index.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { FakePluginDriver } from "../../drivers/fake-plugin-driver.ts";
import { FakeHostKernel } from "../dry-run/fake-host.ts";
import { dumpState } from "../records/state-dump.ts";
import { type World, type WorldOptions, withFakeHost, withLinux } from "../world.ts";
import { Fault, type FaultKind, FaultyKernel, FaultyStore } from "./faults.ts";

/** A network namespace owned by a container runtime, with a function to list weft's objects in it. */
export interface RuntimeNetns {
  readonly path: string;
  readonly objects: (world: World) => readonly string[];
}

/** Runs a test with a test host and a runtime-owned network namespace. */
export type InWorld = (
  body: (world: World, netns: RuntimeNetns) => Promise<void>,
  options: WorldOptions,
) => Promise<void>;

/** Runs the test against the in-memory kernel. */
export const inMemory: InWorld = (body, options) => {
  const path = "/proc/77/ns/net";
  const objects = ({ fakeKernel }: World) =>
    fakeKernel.all().flatMap(({ object }) => {
      const inside = object.kind !== "file" && object.kind !== "up" && object.netns === path;
      return inside ? [object.kind] : [];
    });
  return withFakeHost((world) => body(world, { path, objects }), options);
};

/** Runs the test against the real kernel. */
export const onLinux: InWorld = (body, options) =>
  withNetns(1, ([netns]) => {
    const lines = (...command: readonly [string, ...string[]]) =>
      netns
        .exec(...command)
        .split("\n")
        .filter((line) => line !== "");
    const objects = () => [
      ...lines("ip", "-oneline", "link").flatMap((line) => /^\d+: (?!lo:)([^:@]+)/.exec(line)?.[1] ?? []),
      ...lines("nft", "list", "ruleset"),
    ];
    return withLinux((world) => body(world, { path: netns.path, objects }), options);
  });

async function snapshot(world: World, plugin: FakePluginDriver, netns: RuntimeNetns) {
  await world.settle();
  return [
    // Plugin link names include the endpoint ID, which changes if the endpoint is recreated.
    ...(await dumpState(world)).map((line) => line.replace(/pg-[0-9a-f]{8}/, "pg-link")),
    ...[...plugin.state].map((one) => `plugin ${one}`).sort(),
    ...netns.objects(world).map((one) => `runtime's ${one}`),
    ...flushedFlows(world),
  ];
}

/** Lists the ports and addresses flushed from conntrack. Always empty on a real kernel. */
function flushedFlows({ bare: { kernel } }: World): readonly string[] {
  const effects = kernel instanceof FakeHostKernel ? kernel.effects : [];
  const flushed = effects.flatMap((one) =>
    one.effect === "delete-flows" ? [one.originalPort ?? one.originalSource ?? one.replySource] : [],
  );
  return [...new Set(flushed)].map((what) => `flows of ${what} forgotten`).sort();
}

/** An operation under test, and the component to inject errors and crashes into. */
export interface FaultCase {
  readonly inWorld: InWorld;
  readonly part: "kernel" | "store";
  /** Creates the operation's prerequisites. */
  readonly setUp: (world: World, netns: RuntimeNetns) => Promise<unknown>;
  readonly action: (world: World) => Promise<unknown>;
  /** Errors expected when retrying an operation that already succeeded. */
  readonly expectedErrors: readonly ErrorCode[];
}

/** Runs `body` on a fresh test host. Returns whether the fault fired, and the final state. */
export async function round(
  { inWorld, part, setUp }: Omit<FaultCase, "action" | "expectedErrors">,
  body: (world: World, fault: Fault, plugin: FakePluginDriver) => Promise<unknown>,
): Promise<{ readonly triggered: boolean; readonly found: readonly string[] }> {
  const fault = new Fault();
  let plugin: FakePluginDriver | undefined;
  let found: readonly string[] = [];
  const options: WorldOptions = {
    drivers: (hand) => {
      plugin ??= new FakePluginDriver(hand);
      return [plugin];
    },
    ...(part === "kernel"
      ? { kernel: (kernel) => new FaultyKernel(kernel, fault) }
      : { store: (store) => new FaultyStore(store, fault) }),
  };
  await inWorld(async (world, netns) => {
    await setUp(world, netns);
    await world.settle();
    if (world.bare.kernel instanceof FakeHostKernel) world.bare.kernel.effects.splice(0);
    assert.ok(plugin);
    await body(world, fault, plugin);
    found = await snapshot(world, plugin, netns);
    assert.deepEqual(
      plugin.calls.filter((call) => call.endsWith("not given back")),
      [],
    );
  }, options);
  return { triggered: fault.triggered, found };
}

/**
 * Injects a fault at each step of the operation in turn, and asserts that `recover` always reaches the same
 * state as a fault-free run. Returns the number of faults injected.
 */
export async function eachFault(one: FaultCase, kind: FaultKind, recover: Recover): Promise<number> {
  const { found: expected } = await round(one, (world) => one.action(world));
  for (let at = 1; ; at++) {
    const { triggered, found } = await round(one, async (world, fault) => {
      fault.arm(at, kind);
      await recover(world, fault, () => one.action(world));
      assert.deepEqual(await world.controller.drift(), []);
      // Retry, in case the fault fired before anything was persisted.
      await one.action(world).catch((error: unknown) => {
        assert.ok(isWeftError(error) && one.expectedErrors.includes(error.code), String(error));
      });
    });
    assert.deepEqual(found, expected, `${kind}, fault at ${at}`);
    if (!triggered) return at - 1;
  }
}

/** Runs an operation with a fault armed, then recovers from the fault. */
export type Recover = (world: World, fault: Fault, action: () => Promise<unknown>) => Promise<void>;

/** Recovers from a crash by opening a new controller. */
export const restart: Recover = async (world, fault, action) => {
  const crashed = fault.crashed();
  await Promise.race([crashed, action().then(() => world.controller.idle())]);
  for (let i = 0; i < 5; i++) await new Promise<void>((resolve) => setImmediate(resolve));
  fault.disarm();
  world.events.splice(0);
  await world.kill();
  await world.settle();
  assert.deepEqual(world.events, []);
};

/** Recovers from an error by calling repair(). */
export const repair: Recover = async (world, fault, action) => {
  await action().catch((error: unknown) => {
    assert.ok(isWeftError(error, "STORE") || isWeftError(error, "KERNEL"), String(error));
  });
  await world.controller.idle();
  fault.disarm();
  assert.deepEqual(await world.controller.repair(), []);
};
