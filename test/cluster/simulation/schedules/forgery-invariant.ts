import assert from "node:assert/strict";
import type { Id } from "../../../../src/core/index.ts";
import { taskTable, virtualIdOf } from "../../../../src/services/model/records.ts";
import type { Fixture } from "./fixture.ts";
import { overlaysOn } from "./network-steps.ts";

/**
 * Checks that no host accepts a forged endpoint. The attacker's endpoints must use the attacker's own tunnel
 * address. They may be backends only for services that have a task on that node, and their weight must not
 * exceed 1. Stopped tasks still count, because a partitioned host may not know that they stopped.
 */
export function noForgeryAccepted(fixture: Fixture): () => void {
  const { attacker } = fixture;
  const id = fixture.idOf(attacker);
  const assigned = new Set<Id>();
  return () => {
    for (const { server } of fixture.managers)
      for (const { service } of server === undefined ? [] : taskTable.list(server.records, id))
        assigned.add(service);
    // A manager that is shutting down can assign tasks between invariant checks.
    for (const { service } of attacker.isUp ? attacker.node.records.all(taskTable).values() : [])
      assigned.add(service);
    for (const host of fixture.up)
      for (const network of overlaysOn(host))
        for (const { node, vtep, backend } of host.controller.remotes(network.id)) {
          if (node !== id) continue;
          if (vtep !== attacker.address)
            assert.fail(`${host.name} routes the attacker's endpoints to ${vtep}`);
          if (backend === undefined) continue;
          if (backend.weight > 1)
            assert.fail(`${host.name} accepted weight ${backend.weight} from the attacker`);
          if (![...assigned].some((service) => virtualIdOf(service, network.id) === backend.service))
            assert.fail(`${host.name} accepted a backend from the attacker without a matching task`);
        }
  };
}
