import assert from "node:assert/strict";
import { test } from "node:test";
import { gossipQuotas } from "../../../src/cluster/endpoints/gossip-quotas.ts";
import { Keyring, lanProfile, Membership, type MembershipHooks } from "../../../src/cluster/gossip/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { MemoryNetwork } from "../gossip/simulation/memory-network.ts";
import { seededRandom } from "../gossip/simulation/seeded-random.ts";
import { VirtualTime } from "../gossip/simulation/virtual-time.ts";

const at = (host: number) => parseAddress(`192.0.2.${host}`);

test("spends at most 25% of CPU time on gossip from any one peer", () => {
  let now = 0;
  const { hasTimeFor, spent } = gossipQuotas({ monotonic: () => now }, (address) =>
    new Map([
      [at(1), "one"],
      [at(2), "two"],
      [at(5), "one"],
    ]).get(address),
  );
  const served = () => [1, 2, 3, 4].filter((host) => hasTimeFor(at(host)));
  for (const host of [1, 3]) spent(at(host), 60_000);
  assert.deepEqual(served(), [1, 2, 3, 4], "a single slow message must not exhaust the quota");
  for (const host of [1, 3]) spent(at(host), 1000);
  now += 1999;
  assert.deepEqual(served(), [2]);
  assert.equal(hasTimeFor(at(5)), false, "the budget is per node, not per address");
  now += 1;
  assert.deepEqual(served(), [1, 2, 3, 4]);
});

test("counts only authenticated gossip toward a peer's CPU quota", async () => {
  const time = new VirtualTime();
  const random = seededRandom(1);
  const network = new MemoryNetwork(time, random, { delay: [1, 5] });
  const start = (host: number, key: number, hooks: MembershipHooks = {}) => {
    const membership = new Membership({
      name: `host${host}`,
      transport: network.transport({ address: at(host), port: 7946 }),
      environment: { timers: time, random, log: { warn: () => {}, info: () => {} } },
      keyring: new Keyring([Buffer.alloc(32, key)]),
      profile: lanProfile,
      hooks,
    });
    membership.start();
    return membership;
  };
  const charged: string[] = [];
  let hasTime = true;
  const local = start(1, 7, {
    hasTimeFor: () => hasTime,
    spent: (address) => charged.push(address),
  });
  const [member, wrongKey] = [start(2, 7), start(3, 8)];
  const joins = async (who: Membership, { socketAddress } = local) => {
    const [outcome] = await Promise.allSettled([who.join([socketAddress]), time.run(50)]);
    return outcome.status === "fulfilled";
  };
  assert.deepEqual([await joins(wrongKey), charged.splice(0)], [false, []]);
  assert.deepEqual([await joins(member), charged.splice(0)[0]], [true, at(2)]);
  await time.run(3000);
  assert.ok(charged.splice(0).length > 0, "pings are charged");
  const seed = start(4, 7);
  assert.deepEqual(
    [await joins(local, seed), charged.includes(at(4))],
    [true, true],
    "responses are charged too",
  );
  charged.length = 0;
  hasTime = false;
  assert.deepEqual([await joins(member), await joins(local, member)], [false, false]);
  await time.run(3000);
  assert.deepEqual(charged, []);
});
