import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { isWeftError } from "../../../src/core/index.ts";
import { type IpsecStateObject, identityOf } from "../../../src/linux/kernel/index.ts";
import { ipsecPolicy, ipsecState, wanted } from "./objects.ts";
import { newWorld, operations } from "./reconciler-fixture.ts";

const sending = (spi: number, fill = 1): IpsecStateObject => ({ ...ipsecState(spi, fill), sends: true });
const receiving = (spi: number): IpsecStateObject => {
  const { source, destination, ...rest } = ipsecState(spi);
  return { ...rest, source: destination, destination: source };
};
const pair = (spi: number) => wanted(sending(spi), receiving(spi), ipsecPolicy(spi));

test("replaces the outbound SA in one change without interrupting traffic", async () => {
  const world = newWorld();
  await world.reconciler.change(new Map([["pair", pair(0x1000)]]));
  operations(world);
  const next = [...pair(0x2000), ...wanted(receiving(0x1000))];
  await (await world.reconciler.change(new Map([["pair", next]]))).removed;
  assert.deepEqual(operations(world), [
    `create ${identityOf(sending(0x2000))}`,
    `create ${identityOf(receiving(0x2000))}`,
    `change ${identityOf(ipsecPolicy())}`,
    `delete ${identityOf(sending(0x1000))}`,
  ]);
});

test("recreates a deleted IPsec policy and inbound SA, but never a deleted outbound SA", async () => {
  const before = newWorld();
  await before.reconciler.change(new Map([["pair", pair(0x1000)]]));
  const lost = identityOf(sending(0x1000));
  for (const world of [before, before.restarted()]) {
    if (world !== before) world.reconciler.stage(new Map([["pair", pair(0x1000)]]));
    world.kernel.removeForeign([sending(0x1000), receiving(0x1000), ipsecPolicy()]);
    operations(world);
    const { failures, unrepaired } = await world.reconciler.sync();
    assert.deepEqual([failures, unrepaired], [[], [lost]]);
    const again = [receiving(0x1000), ipsecPolicy()].map((one) => `create ${identityOf(one)}`);
    assert.deepEqual(operations(world), again);
    const drifts = await world.reconciler.drift();
    assert.deepEqual(
      drifts.map(({ drift, identity }) => [drift, identity]),
      [["missing", lost]],
    );
    await world.reconciler.change(new Map([["another pair", wanted(sending(0x1000))]]));
    assert.deepEqual(operations(world), [], "a new owner does not recreate the SA either");
    await world.reconciler.change(new Map([["another pair", []]]));
  }
  await before.reconciler.change(new Map([["pair", pair(0x2000)]]));
  assert.deepEqual(await before.reconciler.drift(), []);
});

test("rejects conflicting keys for one SA, and keeps the keys out of the error message", async () => {
  const { reconciler } = newWorld();
  const changes = [1, 2].map((fill) => [`pair ${fill}`, wanted(sending(0x1000, fill))] as const);
  await assert.rejects(reconciler.change(new Map(changes)), (error) => {
    assert.ok(isWeftError(error, "OBJECT_CONFLICT"));
    for (const text of [JSON.stringify(error.details), inspect(error, { depth: 9, showHidden: true })])
      assert.doesNotMatch(text, /0101|1, ?1|01 01|AQEB/);
    return true;
  });
});
