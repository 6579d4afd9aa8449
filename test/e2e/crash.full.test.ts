import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { suite, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { LmdbStore } from "../../src/core/store/index.ts";
import type { SandboxRecord } from "../../src/index.ts";
import { hostSchema } from "../../src/migrations/index.ts";
import { seededFraction } from "../support/seeded-random.ts";
import {
  type ChurnLine,
  type ChurnOperation,
  type LaneState,
  laneCount,
  laneState,
  nextState,
} from "./churn.ts";
import { readStore, strayAddresses } from "./store-contents.ts";
import { linksIn, type TestHost, withHost } from "./test-host.ts";

const killCount = 20;
/** Maximum time that the child process runs before it is killed. */
const maxRunMs = 250;

/** One churn worker's last confirmed state, and its in-flight operation at the time of the kill. */
interface Lane {
  state: LaneState;
  pending: ChurnOperation | undefined;
}

/** Starts the churn process, kills it at a random point and updates `lanes` from its output. */
async function churnAndKill(host: TestHost, seed: number, lanes: readonly Lane[]): Promise<void> {
  const random = seededFraction(seed);
  const program = fileURLToPath(new URL("./churn-program.ts", import.meta.url));
  const argument = JSON.stringify({ options: host.options, seed });
  const child = host.netns.start(process.execPath, [program, argument], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  assert.ok(child.stdout);
  const exited = once(child, "exit");
  const lines = createInterface({ input: child.stdout });
  // Kill one run in four during startup.
  const signal = random() < 0.25 ? "opening" : "opened";
  let killing: Promise<void> | undefined;
  for await (const line of lines) {
    if (line === signal) killing = delay(random() * maxRunMs).then(() => void child.kill("SIGKILL"));
    if (line.startsWith("{")) applyLine(lanes, JSON.parse(line) as ChurnLine); // from churn-program.ts
  }
  await killing;
  await exited;
  assert.equal(child.signalCode, "SIGKILL", "the process exited before it was killed");
}

function applyLine(lanes: readonly Lane[], { lane, step, operation }: ChurnLine): void {
  const own = lanes[lane];
  assert.ok(own);
  own.pending = step === "begin" ? operation : undefined;
  if (step === "done") own.state = nextState(own.state, operation);
}

/** Asserts that completed operations persisted and that in-flight ones were atomic. */
async function assertRestored(host: TestHost, lanes: readonly Lane[]): Promise<void> {
  const controller = await host.open();
  await controller.idle();
  assert.deepEqual(await controller.drift(), []);
  for (const [i, lane] of lanes.entries()) {
    const found = laneState(controller, i);
    const { state, pending } = lane;
    const done = pending === undefined ? state : nextState(state, pending);
    const expected = isDeepStrictEqual(found, done) ? done : state;
    assert.deepEqual(found, expected, `lane ${i} with ${JSON.stringify(pending)}`);
    lane.state = found;
    lane.pending = undefined;
  }
  assertHostMatches(host, lanes);
  await controller.close();
  await assertStoreClean(host);
}

/** Asserts that the host's links, namespaces, files and nftables tables match the expected state. */
function assertHostMatches(host: TestHost, lanes: readonly Lane[]): void {
  const networks = lanes.flatMap(({ state }) => Object.values(state.networks));
  const joined = networks
    .flatMap((endpoints) => Object.values(endpoints))
    .filter((sandbox) => sandbox !== null);
  assert.equal(linksIn(host.netns).length, 1 + networks.length + joined.length);
  const sandboxes = lanes.flatMap(({ state }) => state.sandboxes);
  assert.equal(readdirSync(join(host.root, "run/netns")).length, sandboxes.length);
  const files = join(host.root, "files");
  // Ignore empty directories, which are left if the process is killed just before rmdir.
  const dirs = readdirSync(files).filter((dir) => readdirSync(join(files, dir)).length > 0);
  assert.equal(dirs.length, sandboxes.length);
  const tables = host.netns.exec("nft", "list", "tables").trim();
  assert.equal(tables, networks.length === 0 ? "" : "table inet weft");
}

async function assertStoreClean(host: TestHost): Promise<void> {
  const contents = await readStore(host.root);
  assert.deepEqual(strayAddresses(contents), []);
  const { networks, endpoints, sandboxes } = contents;
  const deleting = [...networks, ...endpoints, ...sandboxes].filter(({ state }) => state === "deleting");
  assert.deepEqual(deleting, []);
  assert.deepEqual(
    endpoints.filter(({ state }) => state === "leaving"),
    [],
  );
}

suite("controller recovery after SIGKILL", () => {
  test("crash recovery removes an orphaned network namespace file that was never mounted", () =>
    withHost(async (host) => {
      const sandbox = await host.controller.createSandbox("box");
      await host.controller.close();
      const stray = join(dirname(sandbox.key), "0123456789ab");
      writeFileSync(stray, "");
      const controller = await host.open();
      assert.deepEqual(readdirSync(dirname(sandbox.key)), [basename(sandbox.key)]);
      assert.deepEqual(await controller.drift(), []);
    }));

  test("crash recovery removes the network namespace file of a half-deleted container", () =>
    withHost(async (host) => {
      const { id, key } = await host.controller.createSandbox("box");
      await host.controller.close();
      execFileSync("umount", [key]);
      const store = await LmdbStore.open({ path: join(host.root, "store"), schema: hostSchema });
      const record = store.get(`sandboxes/${id}`) as SandboxRecord; // from src/network/cnm
      await store.transact((tx) => tx.put(`sandboxes/${id}`, { ...record, state: "deleting" }));
      await store.close();
      const controller = await host.open();
      await controller.idle();
      assert.deepEqual(readdirSync(dirname(key)), []);
      assert.deepEqual(controller.sandboxes(), []);
    }));

  test("crash recovery recreates a container's network namespace if it is no longer mounted", () =>
    withHost(async (host) => {
      const sandbox = await host.controller.createSandbox("box");
      await host.controller.close();
      execFileSync("umount", [sandbox.key]);
      const controller = await host.open();
      assert.deepEqual(await controller.drift(), []);
      assert.match(await host.output(sandbox, "ip", "link", "show", "lo"), /UP/);
    }));

  test(`no completed network operation is lost across ${killCount} crashes`, () =>
    withHost(
      async (host) => {
        const lanes = Array.from(
          { length: laneCount },
          (): Lane => ({ state: { networks: {}, sandboxes: [] }, pending: undefined }),
        );
        for (let seed = 1; seed <= killCount; seed++) {
          await churnAndKill(host, seed, lanes);
          await assertRestored(host, lanes).catch((error: unknown) => {
            throw new Error(`after the kill with seed ${seed}`, { cause: error });
          });
        }
      },
      { opened: false },
    ));
});
