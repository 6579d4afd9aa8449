import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { campaign, type Leadership } from "../../../src/cluster/etcd/election.ts";
import { SpaceReclaimer } from "../../../src/cluster/etcd/space-reclaimer.ts";
import { systemClock, systemRandom } from "../../../src/core/index.ts";
import { EtcdStore, toEtcd } from "../../../src/core/store/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { startEtcd } from "../../support/peers/etcd.ts";

const full = { code: "ETCD_FULL" };

/** Starts an etcd with a 2 MB quota. `fill` writes to the keys from `keyOf` until etcd is full. */
async function smallEtcd(t: TestContext) {
  const { client, stop } = await startEtcd(["--quota-backend-bytes=2000000"]);
  const store = await EtcdStore.open({
    format: 1,
    client,
    clock: systemClock,
    random: systemRandom,
    jobs: testJobs(),
  });
  t.after(() => store.close().finally(stop));
  const value = toEtcd("x".repeat(100_000));
  const fill = (keyOf: (round: number) => string) =>
    assert.rejects(async () => {
      for (let round = 0; round < 1000; round++)
        await client.call("kv/txn", { success: [{ request_put: { key: toEtcd(keyOf(round)), value } }] });
    }, full);
  return { client, store, fill };
}

test("reclaims the space that history takes, without failing a waiting transaction", async (t) => {
  const { client, store, fill } = await smallEtcd(t);
  await fill(() => "same");
  // Another manager may compact first.
  const { header } = await client.call("kv/range", { key: toEtcd("any") });
  const writing = store.transact((transaction) => transaction.put("key", 1));
  await client.call("kv/compaction", { revision: header.revision });
  await new SpaceReclaimer(client, systemClock).reconcile();
  await writing;
  assert.equal(store.get("key"), 1);

  await fill(() => "same");
  await new SpaceReclaimer(client, systemClock).reconcile();
  await store.transact((transaction) => transaction.put("key", 2));
  assert.deepEqual(await client.spaceAlarms(), []);
});

test("reports ETCD_FULL instead of quorum loss if reclaiming does not help", async (t) => {
  const { client, store, fill } = await smallEtcd(t);
  const reclaimer = new SpaceReclaimer(client, { monotonic: () => 0 });
  await fill((round) => `first/${round}`);
  await reclaimer.reconcile();
  await fill((round) => `second/${round}`);
  await assert.rejects(reclaimer.reconcile(), full);

  const writing = store.transact((transaction) => transaction.put("key", 1));
  const reading = store.transact((transaction) => transaction.get("key")); // backups need reads to work
  await assert.rejects(writing, full);
  assert.equal(await reading, undefined);

  const stop = new AbortController();
  const results: Leadership[] = [];
  await campaign(client, systemClock, testJobs().group(stop.signal), (leadership) => {
    results.push(leadership);
    stop.abort();
  });
  assert.deepEqual(results, ["follower"]);
});
