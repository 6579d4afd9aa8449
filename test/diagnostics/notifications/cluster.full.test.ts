// Breaks a cluster of three managers and a worker in four ways, and changes its leader each time. One receiver accepts
// every message, and another hangs until the end. WEFT_QUIET_MINUTES sets the length of the healthy deploys.

import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { systemClock, waitUntil } from "../../../src/core/index.ts";
import { TestLab } from "../../cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { joinWorker, LabNetns, outsideAddresses, TestNode } from "../../e2e/cluster/test-cluster.ts";
import { killManager, leaderFirst } from "../../e2e/cluster/test-managers.ts";
import { startLoad } from "../../e2e/cluster/test-services.ts";
import { until } from "../../e2e/until.ts";
import { LoopDisk } from "../../support/loop-disk.ts";

const lab = new TestLab();
const outside = new LabNetns(join(lab.dir, "run/netns/switch"));
const node = (number) => new TestNode(lab, lab.nodes[number - 1]);
const managers = () => [1, 2, 3].map(node);
const sh = (name, script) => lab.ok("exec", name, "sh", "-ec", script);
const received = { chat: [], slow: [], beat: [] };
let disk: LoopDisk;
let receiver: ChildProcess;

/** Prints each request that it accepts. It leaves those for /slow unanswered until it gets a line of input. */
const receiverProgram = `
let isHanging = true;
process.stdin.on("data", () => (isHanging = false));
require("node:http").createServer(async (request, response) => {
  const body = await require("node:stream/consumers").text(request);
  if (isHanging && request.url === "/slow") return;
  console.log(JSON.stringify([request.url.slice(1), body]));
  response.end();
}).listen(8099, () => console.log());`;

before(async () => {
  await lab.ok("up", "--nodes", "4", "--no-cluster");
  for (const { name } of lab.nodes) makeBusyboxRoot(join(lab.dir, "nodes", name));
  await sh("node4", "weft down --purge --force");
  disk = new LoopDisk(join(lab.dir, "nodes/node4"), 512);
  await lab.ok("reboot", "node4");
  await node(1).ok("cluster", "init", "--advertise-addr", node(1).ipv4);
  for (const number of [2, 3, 4]) await joinWorker(node(1), node(number));
  await node(1).ok("node", "promote", "node2", "node3");
  receiver = outside.start(process.execPath, ["-e", receiverProgram], { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface({ input: receiver.stdout });
  await once(lines, "line");
  lines.on("line", (line) => {
    const [name, body] = JSON.parse(line);
    received[name].push(body && JSON.parse(body).weft);
  });
  for (const [name, ...options] of [["chat"], ["slow"], ["beat", "--heartbeat"]])
    await node(1).ok("webhook", "add", ...options, name, `http://${outsideAddresses.ipv4}:8099/${name}`);
});

after(async () => {
  await outside.end();
  disk?.remove();
  await lab.remove();
});

const textOf = ({ event, problems }) => `${event}: ${problems.map(({ title }) => title).join(" + ")}`;
let seen = 0;

async function expectMessage(t, pattern) {
  const start = Date.now();
  await waitUntil(systemClock, { timeoutMs: 240_000, intervalMs: 200 }, () => received.chat.length > seen);
  const texts = received.chat.slice(seen).map(textOf);
  seen = received.chat.length;
  t.diagnostic(`after ${Math.round((Date.now() - start) / 1000)}s: ${texts}`);
  assert.equal(texts.length, 1, texts.join("\n"));
  assert.match(texts[0], pattern);
}

/** Crashes the leader's daemon, and starts it again once another manager leads. */
async function changeLeader() {
  const [leader, ...others] = await leaderFirst(managers());
  killManager(lab, leader);
  await leaderFirst(others);
  await lab.ok("start", leader.name);
  await leaderFirst(managers());
}

function deploy(services, ...options) {
  const file = join(lab.dir, "compose.json");
  writeFileSync(file, JSON.stringify({ services }));
  return node(1).ok("stack", "deploy", "-c", file, ...options, "app");
}

const box = (script, fields) => ({
  "x-weft-rootfs": "/var/lib/rootfs",
  command: ["sh", "-c", script],
  init: true,
  ...fields,
});

test("a crash loop gives one message and one all-clear", async (t) => {
  await node(1).ok(
    "service",
    "create",
    "-d",
    "--name",
    "loop",
    "--rootfs",
    "/var/lib/rootfs",
    "sh",
    "-c",
    "sleep 20; exit 7",
  );
  await until("the loop is listed", async () =>
    (await node(1).weft("status")).stdout.includes("keeps restarting"),
  );
  await changeLeader();
  await expectMessage(t, /^problem: service loop: crash loop$/);
  assert.match(
    (await node(1).weft("service", "ps", "loop")).stderr,
    /PROBLEM {2}service loop: keeps restarting.*code 7/,
  );
  assert.match(
    await node(1).ok("metrics"),
    /^weft_problem\{reason="service\/crash-loop",subject="loop",level="problem"\} 1$/m,
  );
  await node(1).ok("service", "rm", "loop");
  await expectMessage(t, /^resolved: service loop: crash loop$/);
});

test("a failed backup gives one message and one all-clear", async (t) => {
  const job = ["--mode", "replicated-job", "--schedule", "0 0 1 1 *", "--rootfs", "/var/lib/rootfs"];
  await node(1).ok("service", "create", "--name", "backup", ...job, "-e", "CODE=1", "sh", "-c", "exit $CODE");
  await node(1).fails("service", "trigger", "backup");
  await expectMessage(t, /^problem: service backup: run failed$/);
  await node(1).fails("service", "trigger", "backup");
  await node(1).ok("service", "update", "--env-add", "CODE=0", "backup");
  await node(1).ok("service", "trigger", "backup");
  await changeLeader();
  await expectMessage(t, /^resolved: service backup: run failed$/);
});

test("a full disk gives one message and one all-clear", async (t) => {
  await sh("node4", "cat /dev/zero > /var/lib/filler || true");
  await changeLeader();
  await expectMessage(t, /^problem: node4: disk: low space$/);
  await sh("node4", "rm /var/lib/filler");
  await expectMessage(t, /^resolved: node4: disk: low space$/);
});

test("a dead leader and the database on it give one message and one all-clear", async (t) => {
  const [{ name }] = await leaderFirst(managers());
  const on = (constraint) => ({ deploy: { placement: { constraints: [constraint] } } });
  await deploy({
    db: box("exec httpd -f -p 5432", on(`node.hostname==${name}`)),
    api: box("while sleep 2; do wget -T 2 -qO- db:5432; done", on("node.role==worker")),
  });
  const others = lab.nodes.filter((one) => one.name !== name);
  // A lab node starts again right after it loses power, so the cuts keep it out of the cluster.
  for (const other of others) await lab.ok("cut", name, other.name);
  await expectMessage(t, new RegExp(`^problem: .*cluster: node ${name}: down`));
  await lab.ok("reboot", name);
  await lab.ok("heal");
  await expectMessage(t, new RegExp(`^resolved: .*cluster: node ${name}: down`));
});

test("the receiver that hung is listed, and gets every message once it recovers", async () => {
  assert.match((await node(1).weft("status")).stdout, /WARNING {2}webhook slow: .*no response within 10s/);
  receiver.stdin.write("\n");
  await changeLeader(); // which ends the wait between attempts
  await until("all messages have arrived", () => received.slow.length >= 8);
  assert.deepEqual(...[received.slow, received.chat].map((all) => all.map(({ id }) => id)));
});

test("healthy deploys under load send only heartbeats", async (t) => {
  const minutes = Number(process.env.WEFT_QUIET_MINUTES ?? 2);
  const version = (number) => ({
    web: box(`echo ${number} > /tmp/index.html; exec httpd -f -h /tmp`, {
      ports: ["8080:80"],
      deploy: { replicas: 3 },
    }),
    client: box("while sleep 0.2; do wget -qO /dev/null web; done"),
  });
  await deploy(version(0), "--prune");
  const beats = received.beat.length;
  const load = startLoad(outside, [`http://${node(4).ipv4}:8080/`], { perSecond: 20 });
  let deploys = 0;
  for (const end = Date.now() + minutes * 60_000; Date.now() < end;) await deploy(version(++deploys));
  const { responses, failures } = await load.stop();
  const requests = Object.values(responses).reduce((sum, count) => sum + count);
  t.diagnostic(
    `${deploys} deploys, ${requests} requests, ${failures.length} failed, ${received.beat.length - beats} heartbeats`,
  );
  assert.deepEqual(received.chat.slice(seen).map(textOf), []);
  assert.ok(received.beat.length - beats >= minutes - 1);
});
