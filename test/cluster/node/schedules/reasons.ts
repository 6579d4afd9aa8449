import assert from "node:assert/strict";
import { taskTable } from "../../../../src/services/records.ts";
import { firstMoment } from "../daemon-life.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { MemoryContainer } from "../memory-containers.ts";
import { killed, terminated } from "../memory-executor.ts";
import { readSecret } from "./ordered-service.ts";
import type { Scene } from "./scene.ts";
import { Silences } from "./silences.ts";

/**
 * Invariant: weft stops a healthy container only if an event in the schedule justifies it. A container is
 * healthy once its node has a record with both actual and desired state `running`. Until then, a manager may
 * reassign the task.
 */
export function stoppedForReasons(scene: Scene): () => void {
  const silences = new Silences(scene);
  const healthy = new Set<string>();
  const needless: string[] = [];
  for (const host of scene.hosts)
    host.containers.ends.subscribe((container) => {
      const isStopped = container.status === terminated || container.status === killed;
      if (isStopped && healthy.has(container.task) && !hasReason(scene, silences, host, container))
        needless.push(`${container.name} on ${host.name}`);
    });
  return () => {
    silences.look();
    for (const { node } of scene.up)
      for (const {
        id,
        status: { state },
        spec: { desiredState },
      } of node.records.all(taskTable).values())
        if (state === "running" && desiredState === "running") healthy.add(id);
    if (needless.length > 0) assert.fail(`weft stopped ${needless} for no reason`);
  };
}

function hasReason(scene: Scene, silences: Silences, host: MemoryHost, container: MemoryContainer): boolean {
  const { task, service, slot, created } = container;
  const { name, edition } = readSecret(container.env);
  if (scene.services.find(({ kind }) => kind.name === name)?.dismisses({ slot, edition, created }))
    return true;
  if (
    scene.drained.has(host) ||
    scene.shuttingDown.has(host) ||
    (scene.lastEviction.get(host) ?? 0) >= created
  )
    return true;
  // A writer is stopped before its replacement starts, and the replacement may never start.
  const failsOver = scene.services.some(({ kind }) => kind.name === name && kind.failover === "auto");
  if (failsOver && silences.wasLost(host, created)) return true;
  // Global service tasks all use slot 0 and replace each other only on the same host.
  const rivals = (slot === 0 ? [host] : scene.hosts)
    .flatMap(({ containers }) => containers.history)
    .filter(
      (one) => one.event === "start" && one.service === service && one.slot === slot && one.task !== task,
    );
  if (silences.wasLost(host, created) && rivals.some((rival) => rival.created > created)) return true;
  // A manager that was isolated prefers the original task when it reappears.
  return rivals.some(
    (rival) => rival.created < created && silences.wasAlone(rival.created) && ranAt(scene, rival, created),
  );
}

function ranAt({ hosts }: Scene, { task }: MemoryContainer, time: number): boolean {
  return !hosts.some(({ containers }) =>
    containers.history.some(
      (one) => one.task === task && one.event === "stop" && firstMoment + one.time < time,
    ),
  );
}
