import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeTable } from "../../../src/cluster/index.ts";
import { Services } from "../../../src/services/index.ts";
import { taskTable } from "../../../src/services/model/records.ts";
import { changeStorage } from "../../../src/services/storage/record.ts";
import { releaseVolume } from "../../../src/services/volumes/release-volume.ts";
import { moveFixture } from "../volumes/move-fixture.ts";

for (const how of ["move", "second move", "release"] as const)
  test(`no task starts on the copy that a ${how} left behind, unless the operator chooses it`, async (t) => {
    const { fixture, move, write, deploy, during } = await moveFixture(t);
    const { store } = fixture.manager;
    const releaseTo = (to: string) => during(releaseVolume(fixture.host(1).node, "data", { to }));
    const whileStopped = async (change: () => Promise<unknown>) => {
      await during(Services.of(fixture.manager).remove("db"));
      await fixture.pass(5);
      await change();
      await deploy("db", ["data"]);
    };
    if (how === "second move") await move("host1");
    if (how !== "release") await move("host3");
    else {
      write(3, "data", "rows");
      await whileStopped(() => releaseTo("host3"));
    }

    // This is what restoring an older backup does to the records.
    const [current, original] = [3, 2].map((number) => nodeTable.get(store, fixture.idOf(number)));
    assert.ok(current && original);
    await whileStopped(() =>
      during(
        store.transact((transaction) =>
          changeStorage(transaction, (storage) => storage.transfer("data", current, original, 0)),
        ),
      ),
    );
    assert.deepEqual(fixture.counts(), [0, 0, 0]);
    assert.match(
      taskTable
        .list(store)
        .map(({ status }) => status.message)
        .join(),
      /copy on host2 is stale.*release --to host3 data/,
    );

    await releaseTo("host3");
    await fixture.pass(3);
    assert.deepEqual(fixture.counts(), [0, 0, 1]);
    await whileStopped(() => releaseTo("host2"));
    assert.deepEqual(fixture.counts(), [0, 1, 0]);
  });
