import assert from "node:assert/strict";
import type { MemoryHost } from "../memory-cluster.ts";
import type { MemoryContainer } from "../memory-containers.ts";
import { trueTime } from "./clock-jumps.ts";
import type { Fixture } from "./fixture.ts";
import { readSecret } from "./service-model.ts";

/**
 * Checks that a replica never moves away from its local volume, and that two of its tasks never run
 * concurrently unless one was partitioned. Uses the simulated containers and network, not the managers' view.
 */
export function dataIsSafe(fixture: Fixture): () => void {
  const homes = new Map<string, MemoryHost>();
  /** When each host was last partitioned from a manager, in ms since the Unix epoch. */
  const lastCut = new Map<MemoryHost, number>();
  const violations: string[] = [];
  const slotOf = (host: MemoryHost, { env, slot }: MemoryContainer) =>
    `${readSecret(env).name}.${slot || host.name}`;

  const onStart = (host: MemoryHost, started: MemoryContainer) => {
    const { kind } =
      fixture.services.find((one) => one.kind.name === readSecret(started.env).name) ?? assert.fail();
    if (kind.storage === "none") return;
    const slot = slotOf(host, started);
    const home = homes.get(slot) ?? host;
    homes.set(slot, home);
    if (kind.storage === "local" && home !== host)
      violations.push(`${started.name} left its data on ${home.name}`);

    for (const other of fixture.hosts)
      for (const writer of other.containers.running()) {
        if (writer.task === started.task || slotOf(other, writer) !== slot) continue;
        const [older, olderHost] =
          trueTime(writer.created) < trueTime(started.created) ? [writer, other] : [started, host];
        const wasUnreachable = other !== host && (lastCut.get(olderHost) ?? 0) >= trueTime(older.created);
        if (!(kind.failover === "auto" && wasUnreachable))
          violations.push(`${started.name} started while ${writer.name} was writing on ${other.name}`);
      }
  };
  for (const host of fixture.hosts) host.containers.starts.subscribe((container) => onStart(host, container));

  return () => {
    for (const host of fixture.hosts)
      if (
        fixture.managers.some(
          (manager) => manager.isOn && fixture.cluster.isCut(manager.address, host.address),
        )
      )
        lastCut.set(host, fixture.now);
    assert.equal(violations.join("; "), "");
  };
}
