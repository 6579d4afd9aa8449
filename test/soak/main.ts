// Usage: npm run soak [-- --minutes 120 --starts 5000 --seed N --fault REGEXP]
//
// Three managers and a worker run PostgreSQL under continuous writes, a web tier and an nginx site. Each round injects
// a random fault during a deploy and waits for the cluster to recover. It then deploys again and performs another
// planned operation, which must fail no request.
// The figures for each round and the daemons' logs are saved in dist/soak.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomInt } from "node:crypto";
import {
  appendFileSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { z } from "zod";
import { deepEqual, messageOf } from "../../src/core/index.ts";
import { TestLab } from "../cli/lab/test-lab.ts";
import { busyboxLayer, imageOf } from "../containers/images/crafted-image.ts";
import { DatabaseClient } from "../e2e/cluster/database/database-scenario.ts";
import { type ExampleUser, withExample } from "../e2e/cluster/example-stacks.ts";
import { LabNetns, TestNode } from "../e2e/cluster/test-cluster.ts";
import { httpGet, type LoadResult, startLoad } from "../e2e/cluster/test-services.ts";
import { nginxImage, postgresImage } from "../support/peers/debian-images.ts";
import { seededBelow } from "../support/seeded-random.ts";
import { checkRecords, trendsOf, type Usage } from "./checker.ts";
import { daemonPid, faults } from "./faults.ts";
import { type PlannedOperation, plannedOperations } from "./planned.ts";
import { recordsDir, sitePage, siteStack, soakStack } from "./stack.ts";
import { Storage } from "./storage.ts";

const count = z.coerce.number().int().nonnegative();
const { minutes, starts, seed, ...only } = z
  .object({
    minutes: count.default(120),
    starts: count.default(5000),
    seed: count.default(randomInt(2 ** 31)),
    fault: z.string().default(""),
  })
  .parse(
    parseArgs({
      options: {
        minutes: { type: "string" },
        starts: { type: "string" },
        seed: { type: "string" },
        fault: { type: "string" },
      },
    }).values,
  );
const below = seededBelow(seed);
const pick = <T>(items: readonly T[]) => items[below(items.length)] ?? assert.fail();
/** Draws without replacement, so that even a short run covers every item. */
function drawer<T>(items: readonly T[]): () => T {
  const deck: T[] = [];
  return () => {
    if (deck.length === 0) deck.push(...items);
    return deck.splice(below(deck.length), 1)[0] ?? assert.fail("nothing to draw from");
  };
}
const drawFault = drawer(faults.filter(({ name }) => new RegExp(only.fault).test(name)));
const drawOperation = drawer(plannedOperations);
const output = "dist/soak";
const recoveryTimeoutMs = 300_000;

rmSync(output, { recursive: true, force: true });
mkdirSync(output);
const interrupted = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => interrupted.abort());
console.log(`Soak test on Node ${process.version}, seed ${seed}`);

const lab = new TestLab();
await lab.ok("up", "--nodes", "4", "--managers", "3");
const nodes = lab.nodes.map((node) => new TestNode(lab, node));
/** The first node's daemon is never restarted, so that its leaks add up. */
const [first = assert.fail(), second = assert.fail(), third = assert.fail()] = nodes;
const fixture = {
  lab,
  nodes: [first, second, third],
  outside: new LabNetns(join(lab.dir, "run/netns/switch")),
} as const;
const diskOf = ({ name }: TestNode) => join(lab.dir, "nodes", name);
const database = new DatabaseClient(fixture);
const storage = new Storage(lab, first, below);
try {
  for (const node of nodes) await storage.addDisk(node);
  await untilConverged();
  assert.ok(
    (await first.client.nodes()).every(({ Wireguard }) => Wireguard),
    "the cluster is not encrypted",
  );
  await withExample("database", fixture, soak);
} finally {
  await database.stop();
  saveLogs("end");
  await fixture.outside.end();
  storage.remove();
  await lab.remove();
}

async function soak(user: ExampleUser): Promise<void> {
  const { deploy, deploySite } = await prepare(user);
  await deploy(0);
  await deploySite();
  await untilConverged();
  await database.sql("create table commits (n int)");
  await storage.sync(); // the test image runs initdb with --no-sync
  database.start();
  // Visit every node, so that pulling the database's image later doesn't look like a leak.
  for (const node of nodes) await storage.move(node);
  await database.verify("the first moves");

  const began = performance.now();
  const elapsedMinutes = () => (performance.now() - began) / 60_000;
  const problems = new Set<string>();
  const usage: (readonly Usage[])[] = [];
  let plannedRequests = 0;
  let records = readRecords();
  for (let round = 1; elapsedMinutes() < minutes || records.starts < starts; round++) {
    const fault = drawFault();
    const victim = pick(nodes.slice(fault.restartsDaemon ? 1 : 0));
    const [afterMs, durationMs] = [below(8000), 1000 + below(30_000)];
    console.log(
      `${new Date().toISOString()} round ${round}: ${fault.name} on ${victim.name} for ${durationMs} ms`,
    );
    let recoverySeconds = 0;
    const disturbed = await withTraffic(nodes, async () => {
      await deploy(2 * round - 1, "--detach");
      await delay(afterMs);
      const end = await fault.inject(
        lab,
        victim,
        nodes.filter((node) => node !== victim),
        storage,
      );
      if (end !== undefined) await delay(durationMs).then(end);
      recoverySeconds = await untilConverged();
    });

    const known = problems.size;
    const { Spec } = await first.client.service("app_web");
    if (!Spec.Container.Command.Env.includes(`RELEASE=${2 * round - 1}`))
      problems.add(`round ${round}: the cluster lost an acknowledged deploy`);
    const deployed = await withTraffic(nodes, () =>
      deploy(2 * round).catch((error: unknown) => problems.add(`round ${round}: ${messageOf(error)}`)),
    );
    await untilConverged();
    const operation = drawOperation();
    const planned = [deployed, await perform(operation, deploySite)];
    for (const url of nodes.map(({ ipv4 }) => `http://${ipv4}:8080/`)) {
      const release = (await httpGet(fixture.outside, url)).trim();
      if (release !== String(2 * round)) problems.add(`round ${round}: ${url} serves release "${release}"`);
    }
    await database.verify(`round ${round}`);
    records = readRecords();
    for (const problem of [...records.violations, ...planned.flatMap(failuresOf)]) problems.add(problem);
    for (const problem of [...problems].slice(known)) console.log(`  PROBLEM: ${problem}`);
    if (problems.size > known) saveLogs(`round-${round}`);

    usage.push(await Promise.all(nodes.map(usageOf)));
    const requests = {
      duringFault: requestsOf(disturbed),
      failedDuringFault: failuresOf(disturbed).length,
      planned: planned.reduce((sum, load) => sum + requestsOf(load), 0),
    };
    plannedRequests += requests.planned;
    const names = { fault: fault.name, operation: operation.name };
    const figures = { round, ...names, recoverySeconds, starts: records.starts, requests };
    console.log(`  ${JSON.stringify(figures)}`);
    appendFileSync(join(output, "rounds.jsonl"), `${JSON.stringify({ ...figures, usage: usage.at(-1) })}\n`);
  }

  const trends = nodes.flatMap(({ name }, index) =>
    trendsOf(usage.flatMap((round) => round[index] ?? [])).map((trend) => ({ node: name, ...trend })),
  );
  console.table(trends);
  console.log({
    minutes: Math.round(elapsedMinutes()),
    faults: usage.length,
    moves: storage.moves,
    plannedRequests,
    commits: database.committed.length,
    ...records,
  });
  assert.ok(records.allowed > 0 && records.attempts > 0, "the policy was never exercised");
  assert.deepEqual([...problems, ...trends.filter(({ isLeak }) => isLeak)], []);
}

/** Performs a planned operation on a random node, under load. */
function perform(operation: PlannedOperation, deploySite: () => Promise<unknown>): Promise<LoadResult> {
  const node = pick(nodes.slice(1));
  const others = [first, ...nodes.filter((other) => other !== node && other !== first)] as const;
  console.log(`${new Date().toISOString()}   planned: ${operation.name} on ${node.name}`);
  return withTraffic(operation.shutsDown ? others : nodes, async () => {
    await operation.run({ lab, storage, node, others, deploySite, untilConverged });
    await untilConverged();
  });
}

/** Sends requests to the web tier and the site through the given nodes until `work` is done. Nothing is retried. */
async function withTraffic(through: readonly TestNode[], work: () => Promise<unknown>): Promise<LoadResult> {
  const urls = through.flatMap(({ ipv4 }) => [`http://${ipv4}:8080/`, `http://${ipv4}:8081/`]);
  const load = startLoad(fixture.outside, urls, { perSecond: 20 });
  await work().catch(async (error: unknown) => {
    await load.stop();
    throw error;
  });
  return load.stop();
}

function requestsOf({ responses, failures }: LoadResult): number {
  return Object.values(responses).reduce((sum, times) => sum + times, failures.length);
}

/** Describes each request that got no response or a wrong one, such as nginx's 502 page. */
function failuresOf({ responses, failures }: LoadResult): readonly string[] {
  const wrong = Object.entries(responses).filter(([body]) => body !== sitePage && !/^\d+$/.test(body));
  const now = new Date().toISOString();
  return [
    ...failures,
    ...wrong.flatMap(([body, times]) => Array<string>(times).fill(`before ${now}: ${JSON.stringify(body)}`)),
  ];
}

/** Pushes the images, and returns functions that deploy a release of each stack. */
async function prepare({ registry, dir, weft, override }: ExampleUser) {
  for (const node of nodes) {
    registry.trustOn(`/proc/${node.pid}/root`);
    mkdirSync(join(diskOf(node), recordsDir));
    writeFileSync(join(diskOf(node), recordsDir, "log"), "");
  }
  writeFileSync(join(dir, "db_password"), "secret\n");
  const images = {
    postgres: await registry.push("postgres:1", postgresImage()),
    busybox: await registry.push("busybox:1", imageOf([busyboxLayer()])),
  };
  const nginx = await registry.push("nginx:1", nginxImage({ body: sitePage }));
  // Pull it on every node now, so that doing so later doesn't look like a leak.
  const preload = "service create -q --name preload --mode global-job --with-registry-auth";
  await weft([...preload.split(" "), nginx, "true"]);
  await weft(["service", "rm", "preload"]);

  const stackDeploy = "stack deploy -q --with-registry-auth".split(" ");
  let siteRelease = 0;
  return {
    deploy(release: number, ...flags: readonly string[]) {
      override(soakStack(images, release));
      return weft([...stackDeploy, "-c", "compose.yaml", "-c", "test.yaml", ...flags, "app"]);
    },
    deploySite() {
      writeFileSync(join(dir, "site.yaml"), JSON.stringify(siteStack(nginx, siteRelease++)));
      return weft([...stackDeploy, "-c", "site.yaml", "site"]);
    },
  };
}

/** Waits until the nodes run exactly the desired tasks, and returns how many seconds that took. */
async function untilConverged(): Promise<number> {
  const began = performance.now();
  for (;;) {
    const reason = await whyNotConverged().catch(messageOf);
    if (reason === undefined) return Math.round((performance.now() - began) / 1000);
    assert.ok(performance.now() - began < recoveryTimeoutMs, `the cluster did not converge: ${reason}`);
    await delay(1000, undefined, interrupted);
  }
}

async function whyNotConverged(): Promise<string | undefined> {
  const { client } = first;
  for (const { Hostname, Status, Message } of await client.nodes())
    if (Status !== "ready") return `${Hostname} is ${Status}: ${Message}`;
  const expected: string[] = [];
  for (const { Id, Desired, UpdateStatus } of await client.services()) {
    const tasks = (await client.tasks(Id)).filter(({ DesiredState }) => DesiredState === "running");
    // A fault may pause an update, but every replica must still run.
    if (
      UpdateStatus?.State === "updating" ||
      tasks.length !== Desired ||
      tasks.some(({ State }) => State !== "running")
    )
      return JSON.stringify({ UpdateStatus, tasks });
    expected.push(...tasks.map(({ Node, Name }) => `${Node} ${Name}`));
  }
  const running: string[] = [];
  for (const node of nodes)
    running.push(...(await node.client.containers()).map(({ Name }) => `${node.name} ${Name}`));
  if (!deepEqual(running.sort(), expected.sort())) return JSON.stringify({ running, expected });
  for (const node of nodes) {
    const drift = await node.client.drift();
    if (drift.length > 0) return `${node.name} has drifted: ${JSON.stringify(drift)}`;
  }
  return undefined;
}

function readRecords() {
  return checkRecords(
    nodes.map((node) => readFileSync(join(diskOf(node), recordsDir, "log"), "utf8")).join("\n"),
  );
}

async function usageOf(node: TestNode): Promise<Usage> {
  const pid = daemonPid(lab, node);
  const metrics = await node.client.metrics();
  const megabytes = (name: string) =>
    Math.round(Number(new RegExp(`^${name} (.+)`, "m").exec(metrics)?.[1] ?? assert.fail(name)) / 2 ** 20);
  // The database and etcd's write-ahead log grow by design. du fails if a file vanishes, but still prints a total.
  const args = ["-sxm", "--exclude=volumes", "--exclude=wal", join(diskOf(node), "weft")];
  const disk = await new Promise<string>((resolve) => execFile("du", args, (_, stdout) => resolve(stdout)));
  return {
    pid,
    heapMb: megabytes("weft_nodejs_heap_size_used_bytes"),
    rssMb: megabytes("weft_process_resident_memory_bytes"),
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
    mounts: readFileSync(`/proc/${pid}/mountinfo`, "utf8").split("\n").length,
    diskMb: Number.parseInt(disk, 10),
  };
}

function saveLogs(label: string): void {
  for (const { name, pid } of nodes) {
    const log = `/proc/${pid}/root/run/weft/daemon.log`;
    if (existsSync(log)) copyFileSync(log, join(output, `${label}-${name}.log`));
  }
}
