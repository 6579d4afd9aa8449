import assert from "node:assert/strict";
import { test } from "node:test";
import { createSigningRequest, keyOf } from "../../../src/cluster/identity/index.ts";
import { clusterIn, fabricIn } from "../../../src/cluster/manager/cluster-records.ts";
import { dropsNext } from "../../../src/cluster/manager/keyring.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { recordKey } from "../../../src/cluster/manager/node-keys.ts";
import { recordHeartbeat } from "../../../src/cluster/manager/node-status.ts";
import { type Id, parseAddress, systemClock, systemRandom } from "../../../src/core/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { MemoryStore } from "../../../src/store/index.ts";
import { facts, heartbeat } from "./manager-fixture.ts";

const [second, hour] = [1000, 3_600_000];

/** Returns a manager with two workers, and a clock that only the test moves. */
async function newCluster() {
  const time = { now: Date.now() };
  const store = new MemoryStore();
  const manager = new Manager(store, { ...systemClock, now: () => time.now }, systemRandom, [serviceFeature]);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const join = async (number: number) => {
    const request = { SigningRequest: (await createSigningRequest()).request, Node: facts(number) };
    return (
      await manager.authority.join(manager.authority.joinToken("worker"), request, facts(number).Address)
    ).Node;
  };
  const [one, two] = [await join(1), await join(2)];
  const renew = async (id: Id, source = "") =>
    manager.authority.renew({ id }, (await createSigningRequest()).request, source);
  /** Records that nodes say that they have the latest keys and CAs. */
  const report = (...nodes: readonly Id[]) =>
    store.transact((transaction) => {
      const { keyring, cas } = fabricIn(transaction);
      const words = { ...heartbeat, KeysRevision: keyring.revision, CasRevision: cas.revision };
      for (const node of nodes) recordHeartbeat(transaction, node, words);
    });
  const follow = async (...nodes: readonly Id[]) => {
    if (dropsNext(clusterIn(store).cas)) for (const node of nodes) await renew(node);
    await report(...nodes);
  };
  await follow(one, two);
  return { time, store, manager, rotation: manager.rotation, one, two, renew, report, follow };
}

type Cluster = Awaited<ReturnType<typeof newCluster>>;

const begin = ({ rotation }: Cluster) => rotation.turnKeys(() => true, true);
const inTurn =
  (...steps: readonly ((cluster: Cluster) => Promise<void>)[]) =>
  async (cluster: Cluster) => {
    for (const step of steps) await step(cluster);
  };
const removeOne = ({ manager, one }: Cluster) => manager.removeNode(one);
const allFollow = ({ follow, one, two }: Cluster) => follow(one, two);
const afterAnHour = ({ time, rotation }: Cluster) => {
  time.now += hour;
  return rotation.turnKeys(() => true);
};

/** Each situation, how long the next step of the keys waits then, in ms, and whether the nodes answer. */
const waits = [
  ["no replacement runs", inTurn(), 12 * hour, true],
  ["all nodes follow", inTurn(begin, allFollow), 3 * second, true],
  ["only silent nodes lag", begin, 3 * second, false],
  ["a node that answers lags", begin, hour, true],
  [
    "a node lags, and another was removed during the replacement",
    inTurn(begin, removeOne),
    20 * second,
    true,
  ],
  [
    "a node lags, and a removal has caused the replacement",
    inTurn(removeOne, afterAnHour),
    20 * second,
    true,
  ],
  [
    "a node lags, and the keys that a removed node knew are gone",
    inTurn(removeOne, afterAnHour, afterAnHour, afterAnHour, begin),
    hour,
    true,
  ],
] as const;

for (const [situation, prepare, waitMs, isAlive] of waits)
  test(`the keys change after ${waitMs} ms if ${situation}, also on a clock that was set back`, async () => {
    for (const direction of [1, -1]) {
      const cluster = await newCluster();
      await prepare(cluster);
      const { time, rotation } = cluster;
      const { revision } = rotation.keys().keyring;
      const steps: number[] = [];
      for (const ms of [waitMs - 1, 1]) {
        time.now += direction * ms;
        await rotation.turnKeys(() => isAlive);
        steps.push(rotation.keys().keyring.revision - revision);
      }
      assert.deepEqual(steps, [0, 1]);
    }
  });

test("a node that is removed during a replacement of the keys causes exactly one more", async () => {
  const cluster = await newCluster();
  await inTurn(begin, removeOne, ...Array.from({ length: 7 }, () => afterAnHour))(cluster);
  assert.equal(cluster.rotation.keys().keyring.revision, 6);
});

test("two managers that take the same step take it once, and a second replacement has to wait", async () => {
  const cluster = await newCluster();
  const { store, rotation } = cluster;
  const seen = new Set<unknown>();
  store.watch("fabric", () => void seen.add(JSON.stringify(fabricIn(store))));
  await Promise.all([begin(cluster), begin(cluster), rotation.turnCa(true), rotation.turnCa(true)]);
  assert.equal(seen.size, 2);
  await assert.rejects(begin(cluster), { code: "KEY_ROTATION_IN_PROGRESS" });
  await assert.rejects(rotation.turnCa(true), {
    code: "KEY_ROTATION_IN_PROGRESS",
    message: /waits for host\d, host\d/,
  });
});

test("each step of the CA waits for all nodes. The tokens change with the signing CA, and the keys after the last step", async () => {
  const { store, manager, rotation, one, two, follow } = await newCluster();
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
  await rotation.turnCa();
  const states = [state()];
  await rotation.turnCa(true);
  for (const node of [one, two, one, two]) {
    states.push(state());
    await follow(node);
    await rotation.turnCa();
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

test("a step of the CA does not forget that a removed node knows the keys", async () => {
  const cluster = await newCluster();
  await removeOne(cluster);
  await cluster.rotation.turnCa(true);
  assert.equal(clusterIn(cluster.store).areKeysKnown, true);
});

for (const [step, revision] of [
  ["lets the new CA sign", 1],
  ["drops the old CA", 2],
] as const)
  test(`only a user lets a node that has moved pass the step that ${step}`, async () => {
    const { time, store, manager, rotation, one, two, renew, report, follow } = await newCluster();
    const turn = async () => {
      await Promise.all([report(one), follow(two)]);
      await rotation.turnCa();
      return clusterIn(store).cas.revision;
    };
    await rotation.turnCa(true);
    if (revision === 2) await turn();
    await renew(one, "198.51.100.1");
    time.now += 24 * hour;
    assert.equal(await turn(), revision);
    await manager.updateNode(one, { confirmedAddress: parseAddress("198.51.100.1") });
    assert.equal(await turn(), revision + 1);
  });

test("no heartbeat drops the old CA before the node has a certificate of the new one", async () => {
  const { store, rotation, one, two, renew, report } = await newCluster();
  await rotation.turnCa(true);
  const step = async () => {
    await report(one, two);
    await rotation.turnCa();
    return clusterIn(store).cas.revision;
  };
  assert.deepEqual([await step(), await step()], [2, 2]);
  await renew(one);
  assert.deepEqual([await step(), rotation.nodesWithOldCa().map(({ id }) => id)], [2, [two]]);
  await renew(two);
  assert.equal(await step(), 3);
});

test("a renewal at another address keeps the old CA also if it is recorded just before the step", async () => {
  const cluster = await newCluster();
  const { time, store, rotation, one } = cluster;
  await rotation.turnCa(true);
  await inTurn(allFollow, () => rotation.turnCa(), allFollow)(cluster);
  const transact = store.transact.bind(store);
  store.transact = async (work) => {
    const thiefs = {
      key: "its key",
      issuer: keyOf(clusterIn(store).cas.keys[0].certificate),
      source: "198.51.100.1",
      signed: time.now,
      expires: time.now + hour,
    };
    await transact((transaction) => recordKey(transaction, one, thiefs));
    return transact(work);
  };
  await rotation.turnCa();
  assert.equal(clusterIn(store).cas.revision, 2);
});

test("a renewal is refused if the signing CA changes meanwhile", async () => {
  const cluster = await newCluster();
  const { store, rotation, one, renew } = cluster;
  await rotation.turnCa(true);
  await allFollow(cluster);
  const transact = store.transact.bind(store);
  let transactions = 0;
  store.transact = async (work) => {
    if (++transactions === 2) await rotation.turnCa(); // between the signature and its record
    return transact(work);
  };
  await assert.rejects(renew(one), { code: "KEY_ROTATION_IN_PROGRESS" });
});
