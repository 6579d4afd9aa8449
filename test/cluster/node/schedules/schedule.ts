// A schedule is a randomized simulation: users modify an in-memory cluster while hosts fail and a compromised
// worker attacks it. Each run is fully determined by its seed.

import assert from "node:assert/strict";
import { RecordChanges } from "../../../../src/cluster/protocol.ts";
import { taskTable } from "../../../../src/services/records.ts";
import type { MemoryCluster } from "../memory-cluster.ts";
import { noLieBelieved } from "./believed-lies.ts";
import { dataIsSafe } from "./data-safety.ts";
import { Dice } from "./dice.ts";
import { faultSteps, heal, start } from "./fault-steps.ts";
import { givenOnce } from "./given-once.ts";
import { statesUsedOnce } from "./ipsec.ts";
import { lyingGossip, stopLying } from "./lying-gossip.ts";
import { lyingRequests } from "./lying-requests.ts";
import { createNetwork, networkSteps, runContainer } from "./network-steps.ts";
import { stoppedForReasons } from "./reasons.ts";
import { lastingNetworks, Scene } from "./scene.ts";
import { Secrets } from "./secrets.ts";
import { createService, serviceSteps, trustedLabel, undrain } from "./service-steps.ts";
import { checkSettled } from "./settled.ts";

/** All steps, each repeated according to its weight. */
const steps = [...faultSteps, ...networkSteps, ...serviceSteps, ...lyingGossip, ...lyingRequests].flatMap(
  ([weight, run]) => Array.from({ length: weight }, () => run),
);

/** Time allowed for convergence, in ms. Gossip does a full sync only every 30 s, with one peer. */
const healingMs = 180_000;
/**
 * Minimum wait before checking convergence, in ms. A manager may still mark a node down up to one heartbeat
 * timeout after the last fault.
 */
const calmMs = 10_000;

/** Runs a seed's schedule on an empty cluster. Throws if an invariant is violated. */
export async function runSchedule(cluster: MemoryCluster, seed: number): Promise<void> {
  const dice = new Dice(seed);
  const scene = await setUp(cluster, dice);
  const secrets = new Secrets(scene);
  logTasks(scene);
  const checkStates = statesUsedOnce(scene);
  scene.invariants.push(
    givenOnce(scene),
    dataIsSafe(scene),
    stoppedForReasons(scene),
    noLieBelieved(scene),
    () => secrets.check(),
  );
  for (let i = 0; i < 2; i++) await createService(scene);
  await scene.wait(500);
  for (let left = dice.between(10, 60); left > 0; left--) {
    await dice.pick(steps)(scene);
    await scene.wait(dice.pick([1, 5, 30, 200]));
    checkStates();
  }
  secrets.search();
  heal(scene);
  for (const host of scene.hosts) if (!host.isUp) await start(host, scene);
  await stopLying(scene);
  await untilSettled(scene);
  checkStates();
  secrets.search();
  for (const host of scene.hosts) await host.kill();
}

/** Forms a cluster of one or three managers, at least one honest worker, and the attacker. */
async function setUp(cluster: MemoryCluster, dice: Dice): Promise<Scene> {
  const [managers, size] = dice.pick([
    [1, 3],
    [1, 4],
    [3, 5],
  ] as const);
  for (let i = 0; i < size; i++) await cluster.add();
  const scene = new Scene(cluster, dice, managers);
  const { node } = scene.hosts[0] ?? assert.fail("the cluster has no hosts");
  for (const host of scene.hosts.slice(1, -1))
    await scene.during(node.manager.updateNode(scene.idOf(host), { labels: trustedLabel }));
  for (const host of scene.managers.slice(1)) await scene.during(node.setRole(scene.idOf(host), "manager"));
  for (const name of lastingNetworks) {
    assert.ok(await createNetwork(scene, name));
    await scene.wait(100);
    // Peers accept the attacker's entries only on networks it has joined.
    assert.ok(await scene.during(runContainer(scene, scene.liar, name)));
  }
  return scene;
}

/** Logs every task update that a node receives, which helps diagnose most failures. */
function logTasks(scene: Scene): void {
  scene.cluster.exchanges.subscribe(({ caller, operation, answer }) => {
    if (operation !== "POST /v1/records") return;
    const { Records } = RecordChanges.parse(answer);
    for (const [key, value] of Object.entries(Records)) {
      if (value === null || !key.startsWith(taskTable.folder)) continue;
      const {
        name,
        status: { state, message },
        spec: { desiredState },
      } = taskTable.schema.parse(value);
      scene.cluster.log.push(
        `${scene.cluster.time.monotonic()} ${caller.name}: task ${name} is ${state}, desiredState ${desiredState} ${message}`,
      );
    }
  });
}

async function untilSettled(scene: Scene): Promise<void> {
  const end = scene.now + healingMs;
  await scene.wait(calmMs);
  for (;;) {
    await undrain(scene);
    try {
      return await checkSettled(scene);
    } catch (error) {
      if (scene.now > end) throw error;
    }
    await scene.wait(3000);
  }
}
