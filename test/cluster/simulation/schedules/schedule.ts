// A schedule is a randomized simulation: users modify an in-memory cluster while hosts fail and a compromised
// worker attacks it. Each run is fully determined by its seed.

import assert from "node:assert/strict";
import { RecordChanges } from "../../../../src/cluster/protocol.ts";
import { taskTable } from "../../../../src/services/model/records.ts";
import type { MemoryCluster } from "../memory-cluster.ts";
import { dataIsSafe } from "./data-safety.ts";
import { Dice } from "./dice.ts";
import { faultSteps, heal, start } from "./fault-steps.ts";
import { Fixture, fixedNetworks } from "./fixture.ts";
import { noForgeryAccepted } from "./forgery-invariant.ts";
import { gossipAttacks, stopAttacks } from "./gossip-attacks.ts";
import { statesUsedOnce } from "./ipsec.ts";
import { stopsAreJustified } from "./justified-stops.ts";
import { createNetwork, networkSteps, runContainer } from "./network-steps.ts";
import { rpcAttacks } from "./rpc-attacks.ts";
import { Secrets } from "./secrets.ts";
import { createService, serviceSteps, trustedLabel, undrain } from "./service-steps.ts";
import { checkSettled } from "./settled.ts";
import { uniqueAllocations } from "./unique-allocations.ts";

/** All steps, each repeated according to its weight. */
const steps = [...faultSteps, ...networkSteps, ...serviceSteps, ...gossipAttacks, ...rpcAttacks].flatMap(
  ([weight, run]) => Array.from({ length: weight }, () => run),
);

/** Time allowed for convergence, in ms. Gossip does a full sync only every 30 s, with one peer. */
const convergeMs = 180_000;
/**
 * Minimum wait before checking convergence, in ms. A manager may still mark a node down up to one heartbeat
 * timeout after the last fault.
 */
const quietMs = 10_000;

/** Runs one seeded simulation on an empty cluster. Throws if an invariant is violated. */
export async function runSchedule(cluster: MemoryCluster, seed: number): Promise<void> {
  const dice = new Dice(seed);
  const fixture = await setUp(cluster, dice);
  const secrets = new Secrets(fixture);
  logTasks(fixture);
  const checkStates = statesUsedOnce(fixture);
  fixture.invariants.push(
    uniqueAllocations(fixture),
    dataIsSafe(fixture),
    stopsAreJustified(fixture),
    noForgeryAccepted(fixture),
    () => secrets.check(),
  );
  for (let i = 0; i < 2; i++) await createService(fixture);
  await fixture.wait(500);
  for (let left = dice.between(10, 60); left > 0; left--) {
    await dice.pick(steps)(fixture);
    await fixture.wait(dice.pick([1, 5, 30, 200]));
    checkStates();
  }
  secrets.search();
  heal(fixture);
  for (const host of fixture.hosts) if (!host.isUp) await start(host, fixture);
  await stopAttacks(fixture);
  await untilSettled(fixture);
  checkStates();
  secrets.search();
  for (const host of fixture.hosts) await host.kill();
}

/** Forms a cluster of one or three managers, at least one honest worker, and the attacker. */
async function setUp(cluster: MemoryCluster, dice: Dice): Promise<Fixture> {
  const [managers, size] = dice.pick([
    [1, 3],
    [1, 4],
    [3, 5],
  ] as const);
  for (let i = 0; i < size; i++) await cluster.add();
  const fixture = new Fixture(cluster, dice, managers);
  const { node } = fixture.hosts[0] ?? assert.fail("the cluster has no hosts");
  for (const host of fixture.hosts.slice(1, -1))
    await fixture.during(node.manager.updateNode(fixture.idOf(host), { labels: trustedLabel }));
  for (const host of fixture.managers.slice(1))
    await fixture.during(node.setRole(fixture.idOf(host), "manager"));
  for (const name of fixedNetworks) {
    assert.ok(await createNetwork(fixture, name));
    await fixture.wait(100);
    // Peers accept the attacker's entries only on networks it has joined.
    assert.ok(await fixture.during(runContainer(fixture, fixture.attacker, name)));
  }
  return fixture;
}

/** Logs every task update that a node receives, which helps diagnose most failures. */
function logTasks(fixture: Fixture): void {
  fixture.cluster.exchanges.subscribe(({ caller, operation, response }) => {
    if (operation !== "records") return;
    const { Records } = RecordChanges.parse(response);
    for (const [key, value] of Object.entries(Records)) {
      if (value === null || !key.startsWith(taskTable.keyPrefix)) continue;
      const {
        name,
        status: { state, message },
        spec: { desiredState },
      } = taskTable.schema.parse(value);
      fixture.cluster.log.push(
        `${fixture.cluster.time.monotonic()} ${caller.name}: task ${name} is ${state}, desiredState ${desiredState} ${message}`,
      );
    }
  });
}

async function untilSettled(fixture: Fixture): Promise<void> {
  const end = fixture.now + convergeMs;
  await fixture.wait(quietMs);
  for (;;) {
    await undrain(fixture);
    try {
      return await checkSettled(fixture);
    } catch (error) {
      if (fixture.now > end) throw error;
    }
    await fixture.wait(3000);
  }
}
