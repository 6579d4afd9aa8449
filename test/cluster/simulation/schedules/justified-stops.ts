import assert from "node:assert/strict";
import { taskTable } from "../../../../src/services/model/records.ts";
import { startTime } from "../daemon-life.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { MemoryContainer } from "../memory-containers.ts";
import { killed, terminated } from "../memory-executor.ts";
import { trueTime } from "./clock-jumps.ts";
import type { Fixture } from "./fixture.ts";
import { LivenessOracle } from "./liveness-oracle.ts";
import { readSecret } from "./service-model.ts";

/**
 * Checks that weft stops a healthy container only for a reason, such as an update, a drain or a node failure.
 * A container counts as healthy once its task's actual and desired states are both `running`. Until then, a
 * manager may reassign the task.
 */
export function stopsAreJustified(fixture: Fixture): () => void {
  const liveness = new LivenessOracle(fixture);
  const healthy = new Set<string>();
  const unjustified: string[] = [];
  for (const host of fixture.hosts)
    host.containers.exits.subscribe((container) => {
      const isStopped = container.status === terminated || container.status === killed;
      if (isStopped && healthy.has(container.task) && !hasReason(fixture, liveness, host, container))
        unjustified.push(`${container.name} on ${host.name}`);
    });
  return () => {
    liveness.sample();
    for (const { node } of fixture.up)
      for (const {
        id,
        status: { state },
        spec: { desiredState },
      } of node.records.all(taskTable).values())
        if (state === "running" && desiredState === "running") healthy.add(id);
    if (unjustified.length > 0) assert.fail(`weft stopped ${unjustified} for no reason`);
  };
}

function hasReason(
  fixture: Fixture,
  liveness: LivenessOracle,
  host: MemoryHost,
  container: MemoryContainer,
): boolean {
  const { task, service, slot } = container;
  const created = trueTime(container.created);
  const { name, generation } = readSecret(container.env);
  if (fixture.services.find(({ kind }) => kind.name === name)?.obsoletes({ slot, generation, created }))
    return true;
  if (
    fixture.drained.has(host) ||
    fixture.shuttingDown.has(host) ||
    (fixture.lastEviction.get(host) ?? 0) >= created
  )
    return true;
  // A task with a volume is stopped before it is replaced, so there may be no replacement yet. Even an
  // isolated manager can't take that back, because the replacement may have written to the volume.
  const failsOver = fixture.services.some(({ kind }) => kind.name === name && kind.failover === "auto");
  if (failsOver && (liveness.wasLost(host, created) || liveness.wasIsolated(created))) return true;
  // Global service tasks all use slot 0 and replace each other only on the same host.
  const siblings = (slot === 0 ? [host] : fixture.hosts)
    .flatMap(({ containers }) => containers.history)
    .filter(
      (one) => one.event === "start" && one.service === service && one.slot === slot && one.task !== task,
    )
    .map((one) => ({ ...one, created: trueTime(one.created) }));
  if (liveness.wasLost(host, created) && siblings.some((sibling) => sibling.created > created)) return true;
  // After a partition heals, the manager keeps the original task and stops the replacement.
  return siblings.some(
    (sibling) =>
      sibling.created < created && liveness.wasIsolated(sibling.created) && ranAt(fixture, sibling, created),
  );
}

function ranAt({ hosts }: Fixture, { task }: MemoryContainer, time: number): boolean {
  return !hosts.some(({ containers }) =>
    containers.history.some(
      (one) => one.task === task && one.event === "stop" && startTime + one.time < time,
    ),
  );
}
