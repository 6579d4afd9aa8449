import assert from "node:assert/strict";
import { isWeftError } from "../../../../src/core/index.ts";
import { onBoth } from "../world.ts";

onBoth("application records are namespaced, update atomically and survive a crash", async (world) => {
  const own = world.controller.own("sandboxes");
  await own.transact((transaction) => {
    transaction.put("a/1", { n: 1 });
    transaction.put("a/2", { n: 2 });
    transaction.put("b", "text");
    assert.deepEqual(
      [...transaction.range("a/")].map(({ key }) => key),
      ["a/1", "a/2"],
    );
    assert.equal(transaction.delete("a/2"), true);
    assert.equal(transaction.get("a/2"), undefined);
  });
  const failure = new Error("changed my mind");
  await assert.rejects(
    own.transact((transaction) => {
      transaction.put("b", "other");
      throw failure;
    }),
    failure,
  );
  await world.controller.own("other").transact((transaction) => transaction.put("b", "of another"));
  await world.kill();
  const found = world.controller.own("sandboxes");
  assert.deepEqual(
    [...found.range()],
    [
      { key: "a/1", value: { n: 1 } },
      { key: "b", value: "text" },
    ],
  );
  assert.equal(found.get("b"), "text");
  assert.deepEqual([...found.range("c")], []);
  assert.deepEqual(await world.controller.drift(), []);
});

onBoth("a transaction on application records flushes deferred writes", async (world) => {
  const { controller } = world;
  const network = await controller.createNetwork("bridge", "net");
  const state = () => (world.bare.store.get(`networks/${network.id}`) as { state: string }).state;
  assert.equal(state(), "creating");
  await controller.own("mine").transact((transaction) => transaction.put("k", 1));
  assert.equal(state(), "ready");
});

onBoth("application records reject invalid names, and writes after the controller closes", async (world) => {
  const { controller } = world;
  for (const name of ["", "A", "a/b", "-", "x".repeat(64)])
    assert.throws(() => controller.own(name), {
      code: "INVALID_NAME",
      message: /^invalid record collection name/,
    });
  const own = controller.own("mine");
  await controller.close();
  await assert.rejects(
    own.transact((transaction) => transaction.put("k", 1)),
    (error) => isWeftError(error, "CONTROLLER_CLOSED"),
  );
  await world.open();
});
