// Convergence checks that must pass once all faults and attacks have stopped.

import assert from "node:assert/strict";
import type { Manager } from "../../../../src/cluster/manager/manager.ts";
import { fabricIn } from "../../../../src/cluster/records/cluster-records.ts";
import { isSettled } from "../../../../src/cluster/records/keyring.ts";
import { retiredTable } from "../../../../src/cluster/records/records.ts";
import { deepEqual } from "../../../../src/core/index.ts";
import { Services } from "../../../../src/services/manager/services.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import type { Fixture } from "./fixture.ts";
import { checkDecryption } from "./ipsec.ts";
import { overlaysOn } from "./network-steps.ts";
import { readSecret, type ServiceModel } from "./service-model.ts";
import { addressesIn } from "./unique-allocations.ts";

/** Asserts that the cluster matches the expected state and reports no problems. */
export async function checkSettled(fixture: Fixture): Promise<void> {
  const { manager } = fixture.dice.pick(fixture.managers).node;
  for (const host of fixture.hosts)
    assertSame(manager.statusOf(fixture.idOf(host)).reason, "", `the state of ${host.name}`);
  const { keyring, cas } = fabricIn(manager.store);
  assert.ok(isSettled(keyring) && isSettled(cas), "key or CA rotation did not finish");
  assertSame(
    retiredTable.list(manager.store).map(({ name }) => name),
    [],
    "networks with reserved subnets",
  );
  for (const service of fixture.services) checkTasks(fixture, manager, service);
  for (const host of fixture.hosts) {
    assertSame(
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
    assertSame(
      sandboxes.filter((name) => !name.startsWith("box")).sort(),
      host.containers
        .running()
        .map(({ name }) => name)
        .sort(),
      `the sandboxes of ${host.name}`,
    );
  }
  for (const host of fixture.hosts) checkRemotes(fixture, host);
  checkDecryption(fixture);
  for (const host of fixture.hosts) {
    const { name, node, controller } = host;
    const health = await fixture.cluster.during(node.health());
    assertSame(
      [host.failingJobs(), health?.silent, health?.unready],
      [[], [], []],
      `the problems of ${name}`,
    );
    assertSame(await fixture.cluster.during(controller.drift()), [], `the drift of ${name}`);
  }
}

function assertSame(actual: unknown, expected: unknown, what: string): void {
  if (!deepEqual(actual, expected))
    assert.fail(`${what}: ${JSON.stringify(actual)} should be ${JSON.stringify(expected)}`);
}

function checkTasks({ hosts }: Fixture, manager: Manager, service: ServiceModel): void {
  const { name, mode } = service.kind;
  const spec = Services.of(manager)
    .all()
    .find((one) => one.spec.Name === name)?.spec;
  const matching = service.possible.filter((config) =>
    config === undefined || spec === undefined
      ? config === spec
      : config.generation === readSecret(spec.Container.Command.Env).generation &&
        (mode === "global" || config.replicas === spec.Replicas),
  );
  assert.ok(matching.length > 0, `the stored spec of ${name} matches no requested configuration`);
  const [config] = matching;
  const slots =
    mode === "global"
      ? service.kind.hosts.map((host) => host.name)
      : Array.from({ length: config?.replicas ?? 0 }, (_, i) => i + 1);
  const running = hosts.flatMap((host) =>
    host.containers
      .running()
      .filter(({ env }) => readSecret(env).name === name)
      .map(({ slot, env }) => `${slot || host.name} of edition ${readSecret(env).generation}`),
  );
  assertSame(
    running.sort(),
    config === undefined ? [] : slots.map((label) => `${label} of edition ${config.generation}`),
    `the tasks of ${name}`,
  );
}

/** Asserts that a host sees exactly its peers' endpoints, names and backends on each network. */
function checkRemotes({ hosts }: Fixture, host: MemoryHost): void {
  for (const network of overlaysOn(host)) {
    const { id, name } = network;
    const others = addressesIn(network).length === 0 ? [] : hosts.filter((other) => other !== host);
    const real = others.flatMap((other) =>
      addressesIn(other.controller.network(name)).map((address) => {
        const published = [...other.node.overlay.published.values()].find(({ addresses }) =>
          addresses.includes(address),
        );
        const isTask = other.containers.running().some((task) => published?.names.includes(task.name));
        return {
          address,
          text: `${address} at ${other.address} as ${published?.names} with weight ${isTask ? 1 : 0}`,
        };
      }),
    );
    const received = host.controller
      .remotes(id)
      .flatMap(({ addresses, vtep, names, backend, silent }) =>
        addresses.map(
          (one) =>
            `${one} at ${vtep} as ${names} with weight ${backend?.weight ?? 0}${silent ? ", silent" : ""}`,
        ),
      );
    const expected = real.map(({ text }) => text);
    assertSame(
      received.filter((one) => !expected.includes(one)),
      [],
      `unexpected endpoints of ${name} on ${host.name}`,
    );
    assertSame(
      expected.filter((one) => !received.includes(one)),
      [],
      `the missing endpoints of ${name} on ${host.name}`,
    );
    const inKernel = host.kernel
      .all()
      .flatMap(({ object }) =>
        object.kind === "neighbor" && object.link.includes(id.slice(0, 12)) ? [object.address] : [],
      );
    assertSame(
      inKernel.sort(),
      real.map(({ address }) => address).sort(),
      `the neighbors of ${name} on ${host.name}`,
    );
  }
}
