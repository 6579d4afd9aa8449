import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { systemClock, systemRandom } from "../../../src/core/index.ts";
import { EtcdClient, EtcdStore, type Store, toEtcd, writeBatched } from "../../../src/core/store/index.ts";
import { until } from "../../e2e/until.ts";
import { startEtcd } from "../../support/peers/etcd.ts";
import { testJobs } from "../job-fixture.ts";
import { atEnd } from "./cleanup.ts";
import { testStore } from "./store-compliance.ts";

const {
  dir,
  socket,
  client: direct,
  stop,
} = await startEtcd(["--max-txn-ops=100000", "--max-request-bytes=10000000"]);
const everything = { key: toEtcd("\0"), range_end: toEtcd("\0") };
const clear = () => direct.call("kv/txn", { success: [{ request_delete_range: everything }] }, 60_000);

after(stop);

let proxyCount = 0;

/** Opens a store via a proxy that drops all connections when `shouldDrop` returns true for a chunk. */
async function open(
  t: TestContext,
  shouldDrop = (_chunk: string) => false,
  giveUpAfterMs = 60_000,
): Promise<Store> {
  const path = join(dir, `wire${proxyCount++}`);
  const ends = new Set<Socket>();
  let isOpen = false;
  const pass = (from: Socket, to: Socket) => {
    ends.add(from);
    from.on("error", () => {}).on("close", () => ends.delete(from) && to.destroy());
    from.on("data", (chunk) => {
      if (isOpen && shouldDrop(chunk.toString())) for (const end of ends) end.destroy();
      else to.write(chunk);
    });
  };
  const proxy = createServer((near) => {
    const far = connect(socket);
    pass(near, far);
    pass(far, near);
  });
  await once(proxy.listen(path), "listening");
  const client = new EtcdClient(path);
  const store = await EtcdStore.open({
    format: 1,
    client,
    clock: systemClock,
    random: systemRandom,
    jobs: testJobs(),
    giveUpAfterMs,
  });
  isOpen = true;
  atEnd(t, async () => {
    await store.close();
    client.close();
    proxy.close();
  });
  return store;
}

/** Drops connections at growing intervals, so that even large requests eventually succeed. */
function flaky(): () => boolean {
  let [count, interval] = [0, 2];
  return () => {
    if (++count < interval) return false;
    [count, interval] = [0, interval + 1 + Math.floor(interval / 10)];
    return true;
  };
}

testStore("EtcdStore", (t) => clear().then(() => open(t)), { sharesCommits: true });
testStore("EtcdStore with flaky connections", (t) => clear().then(() => open(t, flaky())), {
  sharesCommits: true,
});

const increment = (store: Store) =>
  store.transact((transaction) => {
    const next = Number(transaction.get("count") ?? 0) + 1;
    transaction.put("count", next);
    return next;
  });

test("increments from three hosts stay atomic despite dropped connections", async (t) => {
  await clear();
  const stores = await Promise.all([1, 2, 3].map(() => open(t, flaky())));
  const seen = stores.map((store) => {
    const values: unknown[] = [];
    store.watch("", ({ writes }) => values.push(writes[0]?.value));
    return values;
  });
  const runSerially = async (store: Store) => {
    const own: number[] = [];
    while (own.length < 40) own.push(await increment(store));
    return own;
  };
  const numbers = (await Promise.all(stores.map(runSerially))).flat();
  for (const store of stores) await store.transact(() => {});
  const expected = Array.from({ length: 120 }, (_, i) => i + 1);
  for (const values of [numbers.sort((a, b) => a - b), ...seen]) assert.deepEqual(values, expected);

  const concurrent = await Promise.all(
    stores.flatMap((store) => Array.from({ length: 40 }, () => increment(store))),
  );
  assert.deepEqual(
    concurrent.sort((a, b) => a - b),
    expected.map((number) => number + 120),
  );
});

test("a paginated load sees a consistent snapshot while another host writes", async (t) => {
  await clear();
  const writer = await open(t);
  await writeBatched(
    writer,
    Array.from({ length: 8000 }, (_, i) => ({ key: `k/${i}`, value: 0 })),
  );
  let isOpen = false;
  const change = async () => {
    for (let round = 1; !isOpen; round++)
      await writer.transact((transaction) => {
        for (const key of ["k/0", "k/999"]) transaction.put(key, round); // first and last in key order
      });
  };
  const changing = change();
  const reader = await open(t);
  isOpen = true;
  assert.equal(reader.get("k/0"), reader.get("k/999"));
  await changing;
  await reader.transact(() => {});
  assert.deepEqual([...reader.range("")], [...writer.range("")]);
});

test("a host that was cut off from etcd catches up even after etcd compacts its history", async (t) => {
  await clear();
  let isCut = false;
  const other = await open(t);
  await other.transact((transaction) => transaction.put("old", 1));
  const isolated = await open(t, () => isCut, 300);
  isCut = true;
  await assert.rejects(increment(isolated), { code: "NO_QUORUM", message: /No changes were made/ });
  await other.transact((transaction) => transaction.delete("old"));
  for (let i = 0; i < 2; i++) await increment(other);
  const { revision } = (await direct.call("kv/range", everything)).header;
  await direct.call("kv/compaction", { revision });
  isCut = false;
  await until("the host has caught up", () => isolated.revision === other.revision);
  assert.deepEqual([...isolated.range("")], [{ key: "count", value: 2 }]);
});
