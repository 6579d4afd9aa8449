// Convergence checks that must pass once all faults and attacks have stopped.

import assert from "node:assert/strict";
import { fabricIn } from "../../../../src/cluster/manager/cluster-records.ts";
import { isSettled } from "../../../../src/cluster/manager/keyring.ts";
import type { Manager } from "../../../../src/cluster/manager/manager.ts";
import { retiredTable } from "../../../../src/cluster/manager/records.ts";
import { deepEqual } from "../../../../src/core/index.ts";
import { Services } from "../../../../src/services/manager/services.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import { addressesIn } from "./given-once.ts";
import { checkDecryption } from "./ipsec.ts";
import { overlaysOn } from "./network-steps.ts";
import { type OrderedService, readSecret } from "./ordered-service.ts";
import type { Scene } from "./scene.ts";

/** Asserts that the cluster matches the expected state and reports no problems. */
export async function checkSettled(scene: Scene): Promise<void> {
  const { manager } = scene.dice.pick(scene.managers).node;
  for (const host of scene.hosts)
    same(manager.statusOf(scene.idOf(host)).reason, "", `the state of ${host.name}`);
  const { keyring, cas } = fabricIn(manager.store);
  assert.ok(isSettled(keyring) && isSettled(cas), "key or CA rotation did not finish");
  same(
    retiredTable.list(manager.store).map(({ name }) => name),
    [],
    "networks with reserved subnets",
  );
  for (const service of scene.services) checkTasks(scene, manager, service);
  for (const host of scene.hosts) {
    same(
      overlaysOn(host)
        .map(({ id }) => id)
        .sort(),
      manager
        .networks()
        .map(({ id }) => id)
        .sort(),
      `the networks of ${host.name}`,
    );
    const sandboxes = host.controller.sandboxes().map(({ containerId }) => containerId);
    same(
      sandboxes.filter((name) => !name.startsWith("box")).sort(),
      host.containers
        .running()
        .map(({ name }) => name)
        .sort(),
      `the sandboxes of ${host.name}`,
    );
  }
  for (const host of scene.hosts) checkRemotes(scene, host);
  checkDecryption(scene);
  for (const host of scene.hosts) {
    const { name, node, controller } = host;
    const health = await scene.cluster.during(node.health());
    same([host.failingJobs(), health?.silent, health?.unready], [[], [], []], `the problems of ${name}`);
    same(await scene.cluster.during(controller.drift()), [], `the drift of ${name}`);
  }
}

function same(found: unknown, desiredState: unknown, what: string): void {
  if (!deepEqual(found, desiredState))
    assert.fail(`${what}: ${JSON.stringify(found)} should be ${JSON.stringify(desiredState)}`);
}

function checkTasks({ hosts }: Scene, manager: Manager, service: OrderedService): void {
  const { name, mode } = service.kind;
  const spec = Services.of(manager)
    .all()
    .find((one) => one.spec.Name === name)?.spec;
  const matching = service.possible.filter((order) =>
    order === undefined || spec === undefined
      ? order === spec
      : order.edition === readSecret(spec.Container.Command.Env).edition &&
        (mode === "global" || order.replicas === spec.Replicas),
  );
  assert.ok(matching.length > 0, `the stored spec of ${name} matches no requested configuration`);
  const [order] = matching;
  const places =
    mode === "global"
      ? service.kind.hosts.map((host) => host.name)
      : Array.from({ length: order?.replicas ?? 0 }, (_, i) => i + 1);
  const running = hosts.flatMap((host) =>
    host.containers
      .running()
      .filter(({ env }) => readSecret(env).name === name)
      .map(({ slot, env }) => `${slot || host.name} of edition ${readSecret(env).edition}`),
  );
  same(
    running.sort(),
    order === undefined ? [] : places.map((place) => `${place} of edition ${order.edition}`),
    `the tasks of ${name}`,
  );
}

/** Asserts that a host sees exactly its peers' endpoints, names and backends on each network. */
function checkRemotes({ hosts }: Scene, host: MemoryHost): void {
  for (const network of overlaysOn(host)) {
    const { id, name } = network;
    const others = addressesIn(network).length === 0 ? [] : hosts.filter((other) => other !== host);
    const real = others.flatMap((other) =>
      addressesIn(other.controller.network(name)).map((address) => {
        const told = [...other.node.overlay.told.values()].find(({ addresses }) =>
          addresses.includes(address),
        );
        const isTask = other.containers.running().some((task) => told?.names.includes(task.name));
        return {
          address,
          text: `${address} at ${other.address} as ${told?.names} with weight ${isTask ? 1 : 0}`,
        };
      }),
    );
    const heard = host.controller
      .remotes(id)
      .flatMap(({ addresses, vtep, names, backend, silent }) =>
        addresses.map(
          (one) =>
            `${one} at ${vtep} as ${names} with weight ${backend?.weight ?? 0}${silent ? ", silent" : ""}`,
        ),
      );
    const desiredState = real.map(({ text }) => text);
    same(
      heard.filter((one) => !desiredState.includes(one)),
      [],
      `unexpected endpoints of ${name} on ${host.name}`,
    );
    same(
      desiredState.filter((one) => !heard.includes(one)),
      [],
      `the missing endpoints of ${name} on ${host.name}`,
    );
    const inKernel = host.kernel
      .all()
      .flatMap(({ object }) =>
        object.kind === "neighbour" && object.link.includes(id.slice(0, 12)) ? [object.address] : [],
      );
    same(
      inKernel.sort(),
      real.map(({ address }) => address).sort(),
      `the neighbours of ${name} on ${host.name}`,
    );
  }
}
