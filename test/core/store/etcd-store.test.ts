import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { systemClock, systemRandom } from "../../../src/core/index.ts";
import type { EtcdResponses, EtcdWatchResponse } from "../../../src/core/store/etcd-client.ts";
import { EtcdClient, EtcdStore, toEtcd } from "../../../src/core/store/index.ts";
import { ClusterTime } from "../../cluster/simulation/cluster-time.ts";
import { testJobs } from "../job-fixture.ts";
import { SlowEtcd } from "./slow-etcd.ts";

/**
 * A fake etcd with 300 small entries, then 100 of 150 kB each, then 2,700 more small ones. Responses over 10
 * MB time out.
 */
class LargeEtcd extends EtcdClient {
  /** The `limit` of each range request. */
  readonly limits: number[] = [];
  readonly #entries = Array.from({ length: 3100 }, (_, at) => ({
    key: toEtcd(`store/entries/${String(at).padStart(4, "0")}`),
    value: toEtcd(JSON.stringify("x".repeat(at >= 300 && at < 400 ? 150_000 : 1))),
    mod_revision: "2",
  }));

  override async call<Path extends keyof EtcdResponses>(_: Path, body: object): Promise<EtcdResponses[Path]> {
    const { key, limit } = body as { readonly key: string; readonly limit?: number }; // the store only reads
    const header = { revision: "2" };
    const reply = (range: EtcdResponses["kv/range"]) => range as EtcdResponses[Path]; // reads only
    if (limit === undefined) return reply({ header, kvs: [{ key, version: "1", mod_revision: "2" }] });
    this.limits.push(limit);
    const rest = this.#entries.filter((entry) => atob(entry.key) >= atob(key));
    const kvs = rest.slice(0, limit);
    if (JSON.stringify(kvs).length > 10e6) throw new Error("The operation was aborted");
    return reply({ header, kvs, more: rest.length > limit });
  }

  override async *watch(_: object, signal: AbortSignal): AsyncIterable<EtcdWatchResponse> {
    await once(signal, "abort");
    yield {};
  }
}

test("timeouts adapt to a slow etcd instead of repeating requests or reporting quorum loss", async () => {
  const time = new ClusterTime();
  const client = new SlowEtcd(time);
  const { clock } = client;
  const during = async <T>(work: Promise<T>) => (await Promise.all([work, time.run(100_000)]))[0];
  const store = await during(
    EtcdStore.open({ format: 1, client, clock, random: systemRandom, jobs: testJobs(clock) }),
  );
  for (const latencyMs of [2000, 5000]) {
    client.latencyMs = latencyMs;
    for (let i = 0; i < 3; i++) {
      client.timeouts = 0;
      await during(store.transact(() => {}));
    }
    assert.equal(client.timeouts, 0);
  }
});

test("fetches fewer keys per etcd request when the values are large", async () => {
  const client = new LargeEtcd("/not/there");
  const store = await EtcdStore.open({
    format: 1,
    client,
    clock: systemClock,
    random: systemRandom,
    jobs: testJobs(),
  });
  assert.equal([...store.range("")].length, 3100);
  assert.deepEqual(
    client.limits,
    [20, 40, 80, 160, 320, 20, 20, 20, 20, 20, 20, 40, 80, 160, 320, 640, 1280, 2500],
  );
  await store.close();
});
