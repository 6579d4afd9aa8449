import assert from "node:assert/strict";
import type { Id } from "../../../../src/core/index.ts";
import { taskTable, virtualIdOf } from "../../../../src/services/records.ts";
import { overlaysOn } from "./network-steps.ts";
import type { Scene } from "./scene.ts";

/**
 * Returns the invariant that no honest host believes the liar too much: its endpoints have its own tunnel address, and it is a
 * backend only of services of which it was given a task, with the weight 1. A host that is cut off may not know that the task has ended.
 */
export function noLieBelieved(scene: Scene): () => void {
  const { liar } = scene;
  const id = scene.idOf(liar);
  const given = new Set<Id>();
  return () => {
    for (const { server } of scene.managers)
      for (const { service } of server === undefined ? [] : taskTable.list(server.records, id))
        given.add(service);
    // A manager that shuts down gives tasks away while nobody looks.
    for (const { service } of liar.isUp ? liar.node.records.all(taskTable).values() : []) given.add(service);
    for (const host of scene.up)
      for (const network of overlaysOn(host))
        for (const { node, vtep, backend } of host.controller.remotes(network.id)) {
          if (node !== id) continue;
          if (vtep !== liar.address) assert.fail(`${host.name} sends the liar's packets to ${vtep}`);
          if (backend === undefined) continue;
          if (backend.weight > 1) assert.fail(`${host.name} gives the liar the weight ${backend.weight}`);
          if (![...given].some((service) => virtualIdOf(service, network.id) === backend.service))
            assert.fail(`${host.name} has a backend on the liar, which has no such task`);
        }
  };
}
