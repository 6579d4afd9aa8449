import assert from "node:assert/strict";
import type { Id } from "../../../../src/core/index.ts";
import { taskTable, virtualIdOf } from "../../../../src/services/records.ts";
import { overlaysOn } from "./network-steps.ts";
import type { Scene } from "./scene.ts";

/**
 * Invariant: hosts accept the attacker's endpoints only with its own VTEP, and as backends (weight at most 1)
 * only for services it was assigned a task of. Past tasks count too, because a partitioned host may not know
 * that they stopped.
 */
export function noLieBelieved(scene: Scene): () => void {
  const { liar } = scene;
  const id = scene.idOf(liar);
  const given = new Set<Id>();
  return () => {
    for (const { server } of scene.managers)
      for (const { service } of server === undefined ? [] : taskTable.list(server.records, id))
        given.add(service);
    // A manager that is shutting down can assign tasks between invariant checks.
    for (const { service } of liar.isUp ? liar.node.records.all(taskTable).values() : []) given.add(service);
    for (const host of scene.up)
      for (const network of overlaysOn(host))
        for (const { node, vtep, backend } of host.controller.remotes(network.id)) {
          if (node !== id) continue;
          if (vtep !== liar.address) assert.fail(`${host.name} routes the attacker's endpoints to ${vtep}`);
          if (backend === undefined) continue;
          if (backend.weight > 1)
            assert.fail(`${host.name} accepted weight ${backend.weight} from the attacker`);
          if (![...given].some((service) => virtualIdOf(service, network.id) === backend.service))
            assert.fail(`${host.name} accepted a backend from the attacker without a matching task`);
        }
  };
}
