import assert from "node:assert/strict";
import { test } from "node:test";
import { createSigningRequest, keyFingerprint } from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { recordKey } from "../../../src/cluster/membership/node-keys.ts";
import { clusterIn, fabricIn } from "../../../src/cluster/records/cluster-records.ts";
import { dropsNext } from "../../../src/cluster/records/keyring.ts";
import { recordHeartbeat } from "../../../src/cluster/records/node-status.ts";
import { type Id, parseAddress, systemClock, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { heartbeat, nodeInfo } from "../manager/manager-fixture.ts";

const [second, hour] = [1000, 3_600_000];

/** Creates a manager with two workers and a manual clock. */
async function newCluster() {
  const time = { now: Date.now() };
  const store = new MemoryStore();
  const manager = new Manager(store, { ...systemClock, now: () => time.now }, systemRandom, [serviceFeature]);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const join = async (number: number) => {
    const request = { SigningRequest: (await createSigningRequest()).request, Node: nodeInfo(number) };
    return (
      await manager.authority.join(manager.authority.joinToken("worker"), request, nodeInfo(number).Address)
    ).Node;
  };
  const [one, two] = [await join(1), await join(2)];
  const renew = async (id: Id, source = "") =>
    manager.authority.renew({ id }, (await createSigningRequest()).request, source);
  /** Records heartbeats that acknowledge the latest key and CA revisions. */
  const report = (...nodes: readonly Id[]) =>
    store.transact((transaction) => {
      const { keyring, cas } = fabricIn(transaction);
      const beat = { ...heartbeat, KeysRevision: keyring.revision, CasRevision: cas.revision };
      for (const node of nodes) recordHeartbeat(transaction, node, beat);
    });
  const sync = async (...nodes: readonly Id[]) => {
    if (dropsNext(clusterIn(store).cas)) for (const node of nodes) await renew(node);
    await report(...nodes);
  };
  await sync(one, two);
  return { time, store, manager, rotation: manager.rotation, one, two, renew, report, sync };
}

type Cluster = Awaited<ReturnType<typeof newCluster>>;

const start = ({ rotation }: Cluster) => rotation.advanceKeys(() => true, true);
const sequence =
  (...steps: readonly ((cluster: Cluster) => Promise<void>)[]) =>
  async (cluster: Cluster) => {
    for (const step of steps) await step(cluster);
  };
const removeOne = ({ manager, one }: Cluster) => manager.removeNode(one);
const syncAll = ({ sync, one, two }: Cluster) => sync(one, two);
const afterAnHour = ({ time, rotation }: Cluster) => {
  time.now += hour;
  return rotation.advanceKeys(() => true);
};

/** Rows of [scenario, setup, delay in ms before the next rotation step, whether nodes are alive]. */
const waits = [
  ["no rotation is in progress", sequence(), 12 * hour, true],
  ["all nodes are in sync", sequence(start, syncAll), 3 * second, true],
  ["only unreachable nodes lag", start, 3 * second, false],
  ["a live node lags", start, hour, true],
  ["a node lags and another was removed mid-rotation", sequence(start, removeOne), 20 * second, true],
  ["a node lags and a removal triggered the rotation", sequence(removeOne, afterAnHour), 20 * second, true],
  [
    "a node lags and a removed node's keys are already retired",
    sequence(removeOne, afterAnHour, afterAnHour, afterAnHour, start),
    hour,
    true,
  ],
] as const;

for (const [situation, prepare, waitMs, isAlive] of waits)
  test(`waits ${waitMs} ms before the next key rotation step when ${situation}`, async () => {
    for (const direction of [1, -1]) {
      const cluster = await newCluster();
      await prepare(cluster);
      const { time, rotation } = cluster;
      const { revision } = rotation.keys().keyring;
      const steps: number[] = [];
      for (const ms of [waitMs - 1, 1]) {
        time.now += direction * ms;
        await rotation.advanceKeys(() => isAlive);
        steps.push(rotation.keys().keyring.revision - revision);
      }
      assert.deepEqual(steps, [0, 1]);
    }
  });

test("removing a node during key rotation triggers exactly one more rotation", async () => {
  const cluster = await newCluster();
  await sequence(start, removeOne, ...Array.from({ length: 7 }, () => afterAnHour))(cluster);
  assert.equal(cluster.rotation.keys().keyring.revision, 6);
});

test("starts only one rotation when several are requested concurrently", async () => {
  const cluster = await newCluster();
  const { store, rotation } = cluster;
  const seen = new Set<unknown>();
  store.watch("fabric", () => void seen.add(JSON.stringify(fabricIn(store))));
  await Promise.all([start(cluster), start(cluster), rotation.advanceCa(true), rotation.advanceCa(true)]);
  assert.equal(seen.size, 2);
  await assert.rejects(start(cluster), { code: "KEY_ROTATION_IN_PROGRESS" });
  await assert.rejects(rotation.advanceCa(true), {
    code: "KEY_ROTATION_IN_PROGRESS",
    message: /is waiting for host\d, host\d/,
  });
});

test("CA rotation advances only after every node has acknowledged the current step", async () => {
  const { store, manager, rotation, one, two, sync } = await newCluster();
  const tokens = new Set([manager.authority.joinToken("worker")]);
  const state = () => {
    const { cas, areKeysKnown } = clusterIn(store);
    assert.deepEqual(
      fabricIn(store).cas.keys,
      cas.keys.map(({ certificate }) => certificate),
    );
    tokens.add(manager.authority.joinToken("worker"));
    return [cas.revision, tokens.size, areKeysKnown, rotation.nodesWithOldCa().length];
  };
  await rotation.advanceCa();
  const states = [state()];
  await rotation.advanceCa(true);
  for (const node of [one, two, one, two]) {
    states.push(state());
    await sync(node);
    await rotation.advanceCa();
  }
  assert.deepEqual(
    [...states, state()],
    [
      [0, 1, false, 0],
      [1, 1, false, 2],
      [1, 1, false, 1],
      [2, 2, false, 2],
      [2, 2, false, 1],
      [3, 2, true, 0],
    ],
  );
});

test("starting a CA rotation doesn't cancel a pending encryption key rotation", async () => {
  const cluster = await newCluster();
  await removeOne(cluster);
  await cluster.rotation.advanceCa(true);
  assert.equal(clusterIn(cluster.store).areKeysKnown, true);
});

for (const [step, revision] of [
  ["activates the new CA", 1],
  ["drops the old CA", 2],
] as const)
  test(`CA rotation ${step} only after an operator confirms a node's changed address`, async () => {
    const { time, store, manager, rotation, one, two, renew, report, sync } = await newCluster();
    const advance = async () => {
      await Promise.all([report(one), sync(two)]);
      await rotation.advanceCa();
      return clusterIn(store).cas.revision;
    };
    await rotation.advanceCa(true);
    if (revision === 2) await advance();
    await renew(one, "198.51.100.1");
    time.now += 24 * hour;
    assert.equal(await advance(), revision);
    await manager.updateNode(one, { confirmedAddress: parseAddress("198.51.100.1") });
    assert.equal(await advance(), revision + 1);
  });

test("keeps the old CA until every node has a certificate from the new CA", async () => {
  const { store, rotation, one, two, renew, report } = await newCluster();
  await rotation.advanceCa(true);
  const step = async () => {
    await report(one, two);
    await rotation.advanceCa();
    return clusterIn(store).cas.revision;
  };
  assert.deepEqual([await step(), await step()], [2, 2]);
  await renew(one);
  assert.deepEqual([await step(), rotation.nodesWithOldCa().map(({ id }) => id)], [2, [two]]);
  await renew(two);
  assert.equal(await step(), 3);
});

test("CA rotation does not finish if a node's certificate is renewed from an unexpected IP address", async () => {
  const cluster = await newCluster();
  const { time, store, rotation, one } = cluster;
  await rotation.advanceCa(true);
  await sequence(syncAll, () => rotation.advanceCa(), syncAll)(cluster);
  const transact = store.transact.bind(store);
  store.transact = async (work) => {
    const stolen = {
      key: "its key",
      issuer: keyFingerprint(clusterIn(store).cas.keys[0].certificate),
      source: "198.51.100.1",
      signed: time.now,
      expires: time.now + hour,
    };
    await transact((transaction) => recordKey(transaction, one, stolen));
    return transact(work);
  };
  await rotation.advanceCa();
  assert.equal(clusterIn(store).cas.revision, 2);
});

test("rejects a certificate renewal that races with the switch to a new CA", async () => {
  const cluster = await newCluster();
  const { store, rotation, one, renew } = cluster;
  await rotation.advanceCa(true);
  await syncAll(cluster);
  const transact = store.transact.bind(store);
  let transactions = 0;
  store.transact = async (work) => {
    if (++transactions === 2) await rotation.advanceCa(); // after signing, before the commit
    return transact(work);
  };
  await assert.rejects(renew(one), { code: "KEY_ROTATION_IN_PROGRESS" });
});
