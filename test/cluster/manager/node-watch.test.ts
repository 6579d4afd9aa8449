import assert from "node:assert/strict";
import { test } from "node:test";
import { HostProbes, type ProbeResult } from "../../../src/cluster/host-probes.ts";
import { createSigningRequest } from "../../../src/cluster/identity/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { nodeTable } from "../../../src/cluster/manager/records.ts";
import { type Id, newId, parseAddress, systemClock, systemRandom } from "../../../src/core/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { MemoryStore } from "../../../src/store/index.ts";
import { facts, heartbeat } from "./manager-fixture.ts";

/** What a node does: it sends heartbeats to this or another manager, or its host answers probes in some way. */
type Doing = "beats" | "beats elsewhere" | "accepts" | "refuses" | "nothing";

const { request: SigningRequest } = await createSigningRequest();

/** Returns a manager with two workers, all of which have just sent a heartbeat. */
async function watched() {
  let now = 0;
  const manager = new Manager(new MemoryStore(), { ...systemClock, monotonic: () => now }, systemRandom, [
    serviceFeature,
  ]);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const join = async (number: number) =>
    (
      await manager.authority.join(manager.authority.joinToken("worker"), {
        SigningRequest,
        Node: facts(number),
      })
    ).Node;
  const [own, one, other] = [await join(1), await join(2), await join(3)];
  const results = { accepts: "accepted", refuses: "refused" } as const;
  const doing = new Map<Id, Doing>();
  const probes = new HostProbes({ monotonic: () => now }, async ({ address }) => {
    const node = manager.nodes().find((one) => one.address === address);
    const what = node && doing.get(node.id);
    return what === "accepts" || what === "refuses" ? results[what] : "silent";
  });
  /** Lets seconds pass, and returns the first worker's state. */
  const pass = async (seconds: number, first: Doing, second: Doing = "beats", leadership = {}) => {
    doing.set(one, first).set(other, second);
    for (const end = now + seconds * 1000; now < end; ) {
      now += 500;
      for (const [Node, what] of doing) {
        if (what === "beats") manager.watch.hear(Node);
        if (what === "beats elsewhere") manager.watch.hearOf([{ Node, Ago: 1000 }]);
      }
      await manager.watch.look({ own, hasQuorum: true, leads: true, probes, ...leadership });
    }
    const { state, isDoubtful } = manager.statusOf(one);
    return isDoubtful ? `${state}?` : state;
  };
  await pass(20, "beats");
  const Run = newId(systemRandom);
  return {
    pass,
    stall: (seconds: number) => {
      now += seconds * 1000;
    },
    goodbye: (Reason: "restart" | "shutdown") => manager.goodbye(one, { Run, Reason, Endpoints: [] }),
    beat: (isSameRun: boolean, Hindrance = "") =>
      manager.heartbeat(one, { ...heartbeat, ...(isSameRun && { Run }), Hindrance }),
  };
}

test("a silent node's state follows from its goodbye and from what its host answers", async () => {
  // The states after 8 s, 9 s, 300 s and 301 s.
  const cases = [
    [undefined, "beats elsewhere", "ready ready ready ready"],
    [undefined, "accepts", "ready disconnected disconnected down"],
    [undefined, "refuses", "ready disconnected down down"],
    [undefined, "nothing", "ready down down down"],
    ["restart", "refuses", "away away away down"],
    ["restart", "nothing", "away down down down"],
    ["shutdown", "refuses", "down down down down"],
  ] as const;
  for (const [reason, doing, expected] of cases) {
    const { pass, goodbye, beat } = await watched();
    if (reason !== undefined) await goodbye(reason);
    const states: string[] = [];
    for (const seconds of [8, 1, 291, 1]) states.push(await pass(seconds, doing));
    assert.equal(states.join(" "), expected, `${reason} ${doing}`);
    if (doing !== "beats elsewhere")
      assert.equal(await pass(10, "accepts"), "down", "only a heartbeat brings a node back");
    await beat(false);
    assert.equal(await pass(0.5, "beats"), "ready");
  }
});

test("a daemon that ends right after a cut gets a whole timeout", async () => {
  for (const cutSeconds of [1, 3, 5, 7]) {
    const { pass } = await watched();
    await pass(cutSeconds, "nothing");
    assert.equal(await pass(8, "refuses"), "disconnected", `after ${cutSeconds} s`);
    assert.equal(await pass(4, "refuses"), "down");
  }
});

test("a late heartbeat does not undo a goodbye, and the next run's first one may come to another manager", async () => {
  const { pass, goodbye, beat } = await watched();
  await goodbye("restart");
  await beat(true);
  assert.equal(await pass(60, "refuses"), "away");
  await beat(false, "its disk is full");
  assert.equal(await pass(2, "refuses"), "unready");
});

test("a manager that hears nobody doubts itself, until the grace is over", async () => {
  const { pass } = await watched();
  assert.equal(await pass(200, "nothing", "nothing"), "disconnected?");
  assert.equal(
    await pass(7, "nothing"),
    "disconnected?",
    "the others get their whole time after the first one is back",
  );
  assert.equal(await pass(2, "nothing"), "down");
  await pass(1, "beats");
  assert.equal(await pass(315, "nothing", "nothing"), "down?");
  await pass(1, "beats");
  assert.equal(
    await pass(13, "nothing", "refuses"),
    "down",
    "a kernel that answers shows that the manager is not cut off",
  );
});

test("a manager that stood still, had no quorum or does not lead takes no node for dead", async () => {
  const { pass, stall } = await watched();
  stall(20);
  assert.equal(await pass(8, "nothing"), "ready");
  assert.equal(await pass(30, "nothing", "beats", { hasQuorum: false, leads: false }), "ready");
  assert.equal(await pass(8, "nothing"), "ready");
  assert.equal(await pass(5, "nothing", "beats", { leads: false }), "ready");
  assert.equal(await pass(0.5, "nothing"), "down", "a new leader knows how long the node has been silent");
});

test("the refusals of an earlier silence do not count", async () => {
  const { pass } = await watched();
  await pass(7, "refuses");
  await pass(20, "beats");
  assert.equal(await pass(9, "refuses"), "disconnected");
});

/** Returns a manager with one worker that it hears, and 1,000 whose hosts give `result` to each probe. */
async function crowded(heartbeatTimeout: number, result: ProbeResult) {
  let now = 0;
  const clock = { ...systemClock, monotonic: () => now };
  const manager = new Manager(new MemoryStore(), clock, systemRandom, []);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  await manager.update({ heartbeatTimeout });
  for (const Node of [facts(1), facts(2)])
    await manager.authority.join(manager.authority.joinToken("worker"), { SigningRequest, Node });
  const [own = assert.fail(), heard = assert.fail()] = manager.nodes();
  const crowd = Array.from({ length: 1000 }, (_, at) => {
    const address = parseAddress(`198.18.${at >> 8}.${at & 255}`);
    return { ...own, id: newId(systemRandom), number: at + 3, address };
  });
  await manager.store.transact((transaction) => {
    for (const node of crowd) nodeTable.put(transaction, node.id, node);
  });
  let sent = 0;
  const probes = new HostProbes(clock, async () => {
    sent++;
    return result;
  });
  return {
    /** Looks at the nodes after so many ms. Returns the number of probes. */
    look: async (ms: number, { hearsAll = false } = {}) => {
      [now, sent] = [now + ms, 0];
      for (const { id } of hearsAll ? manager.nodes() : [heard]) manager.watch.hear(id);
      await manager.watch.look({ own: own.id, hasQuorum: true, leads: true, probes });
      return sent;
    },
    states: () => [...new Set(crowd.map(({ id }) => manager.statusOf(id).state))].sort(),
  };
}

for (const [timeout, lookMs, probesOfLook, result, state] of [
  [60_000, 500, 100, "accepted", "disconnected"],
  [60_000, 2250, 150, "accepted", "disconnected"],
  [8000, 500, 250, "accepted", "disconnected"],
  [8000, 1500, 750, "accepted", "disconnected"],
  [8000, 500, 250, "refused", "down"],
  [8000, 500, 250, "silent", "down"],
] as const)
  test(`1,000 hosts take turns for probes that are ${result}, with a timeout of ${timeout} ms and a look each ${lookMs} ms`, async () => {
    const { look, states } = await crowded(timeout, result);
    for (const ms of [0, 500]) await look(ms, { hearsAll: true }); // at its first look, a manager counts as stalled
    const counts: number[] = [];
    for (let passed = 0; passed < 2 * timeout; passed += lookMs) counts.push(await look(lookMs));
    assert.deepEqual([Math.max(...counts), states()], [probesOfLook, [state]]);
  });

test("no host is down before it has had its turn for a probe", async () => {
  const { look, states } = await crowded(3000, "accepted");
  await look(0, { hearsAll: true });
  for (const ms of [1400, 2000]) await look(ms);
  assert.deepEqual(states(), ["ready"]);
});
