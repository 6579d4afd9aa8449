import assert from "node:assert/strict";
import { test } from "node:test";
import { webhookFindings } from "../../../src/diagnostics/doctor/webhook-findings.ts";
import { HostWebhooks } from "../../../src/diagnostics/notifications/host-webhooks.ts";
import { Notifier } from "../../../src/diagnostics/notifications/notifier.ts";
import { deployKey, deployTable } from "../../../src/services/model/deploys.ts";
import { sampleProblem } from "../../api/fake-service.ts";
import { seededRandom } from "../../network/cnm/deterministic.ts";
import { worldOf } from "../../services/manager/service-world.ts";

const minute = 60_000;
const hanging = { reason: "no response within 10s", isFinal: false };
const down = (node) => sampleProblem("cluster-node-state/not-ready", node, { Args: { state: "down" } });
const looping = sampleProblem("service/crash-loop", "web");
const fullDisk = sampleProblem("disk/low-space", "/", { Nodes: ["west"] });

/** A leader with one webhook for each name. `failures` maps names to how their requests fail. */
async function leaderWith(names = ["chat"], prepare = async () => {}) {
  const world = await worldOf(1);
  await prepare(world);
  const { store } = world;
  const deps = { store, clock: world.parts.clock, random: seededRandom("notifier") };
  const webhooks = new HostWebhooks({ manager: deps });
  for (const Name of names)
    await webhooks.add({ Name, Url: `http://localhost/${Name}`, Heartbeat: Name === "beat" });
  const [attempts, accepted] = [[], []];
  let [notifier, term] = [undefined, new AbortController()];
  const leader = {
    ...{ world, webhooks, attempts, accepted },
    problems: [],
    failures: {},
    polls: 0,
    elect() {
      term.abort();
      term = new AbortController();
      notifier = new Notifier({
        ...deps,
        signal: term.signal,
        hostname: () => "east",
        problems: async () => {
          leader.polls++;
          return leader.problems;
        },
        send: async (_clock, url, body) => {
          const request = { to: url.split("/").at(-1), body: body && JSON.parse(body) };
          attempts.push(request);
          if (leader.failures[request.to] === undefined) accepted.push(request);
          return leader.failures[request.to];
        },
      });
    },
    /** Lists `problems` for `ms`. Returns the messages that `chat` accepted meanwhile. */
    async list(problems, ms, afterRound = () => {}) {
      const from = accepted.length;
      leader.problems = problems;
      for (const end = world.now + ms; world.now < end; world.now += 15_000) {
        await notifier.run().catch((error) => assert.equal(error.message, "disk full"));
        afterRound();
      }
      return textsOf(accepted.slice(from), "chat");
    },
  };
  leader.elect();
  return leader;
}

const textsOf = (requests, name) =>
  requests
    .filter(({ to }) => to === name)
    .map(({ body: { weft } }) => `${weft.event}: ${weft.problems.map(({ title }) => title).join(" + ")}`);

function failDeploy({ store, now }, number, state = "failed") {
  const deploy = {
    stack: "app",
    number,
    source: {},
    started: now,
    ended: now,
    state,
    message: "",
    steps: [],
    kills: [],
  };
  return store.transact((transaction) => deployTable.put(transaction, deployKey("app", number), deploy));
}

test("sends one message after a minute, and one all-clear", async () => {
  const { list } = await leaderWith();
  assert.deepEqual(await list([looping], minute), []);
  assert.deepEqual(await list([looping], 15_000), ["problem: service web: crash loop"]);
  assert.deepEqual(await list([sampleProblem("service/tasks-missing", "web")], 60 * minute), []);
  assert.deepEqual(await list([], 120 * minute), ["resolved: service web: crash loop"]);
});

test("sends nothing for warnings, or for problems that pass within a minute", async () => {
  const { list, attempts } = await leaderWith();
  for (let count = 0; count < 10; count++) {
    await list([looping], minute);
    await list([], 15_000);
  }
  await list([{ ...fullDisk, Level: "warning" }], 10 * minute);
  assert.deepEqual(attempts, []);
});

test("groups the problems that follow from a dead node, and their all-clear", async () => {
  const { list } = await leaderWith();
  const all = [down("west"), sampleProblem("service/tasks-missing", "db"), looping];
  const titles = "cluster: node west: down + service db: tasks missing + service web: crash loop";
  await list(all.slice(0, 2), 45_000);
  assert.deepEqual(await list(all, 10 * minute), [`problem: ${titles}`]);
  await list([looping], 45_000);
  assert.deepEqual(await list([], 10 * minute), [`resolved: ${titles}`]);
});

test("damps a problem that keeps coming back", async () => {
  const { list, accepted } = await leaderWith();
  for (let count = 0; count < 40; count++) {
    await list([looping], 2 * minute);
    await list([], 3 * minute);
  }
  assert.deepEqual(
    accepted.map(({ body }) => body.weft.event),
    ["problem", "resolved", "problem", "resolved", "problem"],
  );
  assert.equal((await list([], 5 * minute)).length, 1);
});

test("gives no all-clear for a problem on a node that can't be asked", async () => {
  const { list } = await leaderWith();
  await list([fullDisk], 2 * minute);
  assert.deepEqual(await list([down("west")], 10 * minute), ["problem: cluster: node west: down"]);
  assert.deepEqual(await list([fullDisk], 10 * minute), ["resolved: cluster: node west: down"]);
});

test("loses and repeats nothing if the leader changes after every round", async () => {
  const leader = await leaderWith();
  leader.failures.chat = hanging;
  assert.deepEqual(await leader.list([looping], 3 * minute, leader.elect), []);
  leader.failures = {};
  assert.deepEqual(await leader.list([looping], 3 * minute, leader.elect), [
    "problem: service web: crash loop",
  ]);
  assert.deepEqual(await leader.list([], 10 * minute, leader.elect), ["resolved: service web: crash loop"]);
});

test("a leader whose clock is behind the last one's still notifies", async () => {
  const leader = await leaderWith();
  await leader.list([looping], 30_000);
  leader.world.clockOffset = -600 * minute;
  leader.elect();
  assert.equal((await leader.list([looping], 2 * minute)).length, 1);
});

test("notifies although the disk is too full to save that", async (t) => {
  const { list, world } = await leaderWith();
  t.mock.method(world.store, "transact", () => Promise.reject(new Error("disk full")));
  assert.deepEqual(await list([fullDisk], 10 * minute), ["problem: west: disk: low space"]);
});

test("a receiver that hangs delays no other, is listed, and gets its messages in order later", async () => {
  const leader = await leaderWith(["chat", "slow"]);
  leader.failures.slow = hanging;
  const sent = [...(await leader.list([looping], 30 * minute)), ...(await leader.list([], 30 * minute))];
  assert.equal(sent.length, 2);
  const retries = leader.attempts.filter(({ to }) => to === "slow");
  assert.deepEqual([retries.length, new Set(retries.map(({ body }) => body.weft.id)).size], [16, 1]);
  assert.deepEqual(
    leader.webhooks.list().map(({ Pending, Failure }) => [Pending, Failure]),
    [
      [0, undefined],
      [2, hanging.reason],
    ],
  );
  assert.deepEqual(
    webhookFindings(leader.webhooks.list()).map(({ Subject }) => Subject),
    ["slow"],
  );
  leader.failures = {};
  await leader.list([], 6 * minute);
  assert.deepEqual([textsOf(leader.accepted, "slow"), webhookFindings(leader.webhooks.list())], [sent, []]);
});

test("gives up on a message that is refused, or a day old, and keeps at most 20", async () => {
  const leader = await leaderWith(["chat", "picky"]);
  const pending = () => leader.webhooks.list().map(({ Pending }) => Pending);
  leader.failures = { chat: hanging, picky: { reason: "HTTP status 400", isFinal: true } };
  for (let count = 0; count < 30; count++) await leader.list([down(`node${count}`)], 2 * minute);
  await leader.list([], 5 * minute);
  assert.deepEqual(pending(), [20, 0]);
  leader.world.now += 24 * 60 * minute;
  await leader.list([], minute);
  assert.deepEqual(pending(), [0, 0]);
});

test("announces each failed deploy at once, even if a later one has succeeded, but none from before", async () => {
  const leader = await leaderWith(["chat"], (world) => failDeploy(world, 1));
  const { list, world } = leader;
  assert.deepEqual(await list([], minute), []);
  await failDeploy(world, 2);
  const failed = [sampleProblem("deploy/failed", "app", { Level: "warning" })];
  assert.deepEqual(await list(failed, 15_000), ["problem: stack app: deploy 2 failed"]);
  assert.deepEqual(await list(failed, 10 * minute), []);
  await failDeploy(world, 3);
  await failDeploy(world, 4, "succeeded");
  leader.elect();
  assert.deepEqual(await list([], 10 * minute), [
    "problem: stack app: deploy 3 failed",
    "resolved: stack app: deploy 3 failed",
  ]);
});

test("announces a scheduled job's failure at once, and not again while it keeps failing", async () => {
  const { list, world } = await leaderWith();
  await world.put({
    Mode: "replicated-job",
    Schedule: "* * * * *",
    Restart: { Condition: "none" },
  });
  world.fault = () => "exited with code 1";
  const sent = [];
  for (let count = 0; count < 3; count++) {
    await world.run(minute + 5000);
    sent.push(await list([sampleProblem("service/run-failed", "web")], 15_000));
  }
  assert.deepEqual(sent, [["problem: service web: run failed"], [], []]);
});

test("a failed deploy's message doesn't take along a problem that has just begun", async () => {
  const { list, world } = await leaderWith();
  await list([looping], 30_000);
  await failDeploy(world, 1);
  assert.deepEqual(await list([looping], 15_000), ["problem: stack app: deploy 1 failed"]);
});

test("a webhook that is added later, or replaced, is told of the open problems", async () => {
  const { list, webhooks } = await leaderWith(["beat"]);
  await list([looping], 2 * minute);
  for (let count = 0; count < 2; count++) {
    await webhooks.add({ Name: "chat", Url: "http://localhost/chat", Heartbeat: false });
    assert.deepEqual(await list([looping], 2 * minute), ["problem: service web: crash loop"]);
    await webhooks.remove("chat");
  }
});

test("requests a heartbeat URL every minute, and posts nothing to it", async () => {
  const { list, attempts } = await leaderWith(["beat"]);
  await list([looping], 10 * minute);
  assert.deepEqual(attempts, Array(10).fill({ to: "beat", body: undefined }));
});

test("without webhooks, reads no list and writes nothing; and writes nothing while all is well", async () => {
  for (const [names, polls] of [
    [[], 0],
    [["chat"], 9],
  ]) {
    const leader = await leaderWith(names);
    await leader.list([], 15_000);
    const { revision } = leader.world.store;
    await leader.list([], 2 * minute);
    assert.deepEqual([leader.polls, leader.world.store.revision], [polls, revision]);
  }
});
