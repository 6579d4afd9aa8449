// Remote endpoints are revalidated only when something that they depend on changes. A missed dependency would let
// a node keep an endpoint or backend that the managers' records no longer allow.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  RemoteEndpoints,
  type RemoteEndpointsInit,
} from "../../../src/cluster/endpoints/remote-endpoints.ts";
import { tablesWith } from "../../../src/cluster/manager/tables.ts";
import { NodeRecords } from "../../../src/cluster/records/node-records.ts";
import { type Id, macFromIpv4, newId, parseAddress, parseIpv4, parseMac } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import type { RemoteRecord, RemoteUpdate } from "../../../src/network/cnm/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { backendKey, backendTable, virtualIdOf } from "../../../src/services/model/records.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { seededRandom } from "../../network/cnm/deterministic.ts";
import { seededBelow } from "../../support/seeded-random.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const random = seededRandom("revalidation");
const twoIds = () => [newId(random), newId(random)];
const [networks, nodes, services, endpointIds] = [twoIds(), twoIds(), twoIds(), twoIds()];
const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.200"].map(parseIpv4);
const vtep = parseAddress("192.0.2.1");

/** A host's records, gossip and installed endpoints, which change at random. */
class RandomHost {
  readonly time = new ClusterTime();
  readonly records = new NodeRecords(new MemoryStore(), tablesWith([serviceFeature]));
  readonly installed = new Map<Id, RemoteRecord>();
  readonly #gossiped = new Map<string, readonly RemoteRecord[]>();
  readonly #below = seededBelow(1);
  /** The fields that validation doesn't read come from real records. */
  readonly #templates: { readonly node: object; readonly network: object; readonly subnet: object };

  constructor({ nodes: [node], networks: [network] }: NodeRecords) {
    assert.ok(node !== undefined && network?.subnets[0] !== undefined);
    this.#templates = { node, network, subnet: network.subnets[0] };
  }

  remoteEndpoints(onUpdate: (update: RemoteUpdate) => void): RemoteEndpoints {
    const { clock } = new DaemonLife(this.time);
    const gossip = {
      hasJoined: () => true,
      hasFailed: () => false,
      refresh: async () => {},
      endpoints: (network: Id, node: Id) => this.#gossiped.get(network + node) ?? [],
    };
    const fake: unknown = {
      clock,
      records: this.records,
      features: [serviceFeature],
      jobs: testJobs(clock),
      gossip: () => gossip,
      dropped: { addConflict: () => {} },
      controller: {
        remotes: (id: Id) => [...this.installed.values()].filter(({ network }) => network === id),
        updateRemotes: async (updates: readonly RemoteUpdate[]) => updates.forEach(onUpdate),
        watchDisplaced: () => () => {},
      },
    };
    return new RemoteEndpoints(fake as RemoteEndpointsInit); // enough for unencrypted networks
  }

  /** Replaces a node's endpoints on a network, which may or may not be valid. */
  changeGossip(): readonly [network: Id, node: Id] {
    const [network, node] = [this.#pick(networks), this.#pick(nodes)];
    const endpoints = endpointIds.map((id) => ({
      ...{ id, network, node, vtep, names: [] },
      addresses: [this.#pick(addresses)],
      macAddress: macFromIpv4(this.#pick(addresses)),
      backend: { service: virtualIdOf(this.#pick(services), network), weight: this.#below(2) },
    }));
    this.#gossiped.set(network + node, endpoints);
    return [network, node];
  }

  /** Writes or deletes a record, and returns its key. */
  async changeRecord(): Promise<string> {
    const [key, value] = this.#randomRecord();
    const change = { [key]: this.#below(4) === 0 ? null : value };
    const Complete = this.#below(10) === 0;
    const others = Object.fromEntries(this.records.entries().map((entry) => [entry.key, entry.value]));
    await this.records.apply({ Complete, Records: Complete ? { ...others, ...change } : change });
    return key;
  }

  #randomRecord(): readonly [key: string, value: unknown] {
    const [network, node] = [this.#pick(networks), this.#pick(nodes)];
    const subnet = this.#pick(["10.0.0.0/24", "10.0.0.0/25"]);
    const subnets = [{ ...this.#templates.subnet, subnet }];
    const labels = { "weft.weight": this.#pick(["1", "2"]) };
    const nodeVtep = this.#pick([vtep, vtep, vtep, "192.0.2.9"]);
    return this.#pick<readonly [string, unknown]>([
      [`nodes/${node}`, { ...this.#templates.node, id: node, labels, vtep: nodeVtep }],
      [`overlays/${network}`, { ...this.#templates.network, id: network, subnets }],
      [`shutdown-notices/${node}`, { Run: node, Reason: this.#pick(["restart", "shutdown"]), Endpoints: [] }],
      [
        `assigned/${network}/${node}/10.0.0.0/24`,
        { network, holder: node, revision: 1, addresses: [this.#pick(addresses)] },
      ],
      [
        backendTable.keyPrefix + backendKey(network, this.#pick(services), node),
        { serving: this.#below(3), stopping: this.#below(2) },
      ],
    ]);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)] ?? assert.fail();
  }
}

test("a full revalidation finds nothing to change after any sequence of updates", async () => {
  const host = new RandomHost((await ServiceFixture.create(1)).host(1).node.records);
  const effective = new Set<string>();
  let cause = "";
  const incremental = host.remoteEndpoints((update) => {
    effective.add(cause.split("/")[0] ?? "");
    if (update.kind === "end") host.installed.delete(update.id);
    else host.installed.set(update.endpoint.id, update.endpoint);
  });
  host.records.changedKeys.subscribe((keys) => incremental.handleRecords(keys));
  const missed: RemoteUpdate[] = [];
  const full = host.remoteEndpoints((update) => missed.push(update));
  for (let step = 0; step < 600; step++) {
    if (step % 5 === 0) incremental.handleChange(...host.changeGossip());
    cause = step % 5 === 0 ? "gossip" : await host.changeRecord();
    await host.time.run(0);
    for (const network of networks) full.check(network);
    assert.deepEqual(missed, [], `step ${step} changed ${cause}`);
  }
  assert.equal(effective.size, 6, `only ${[...effective]} ever changed an endpoint`);
});

test("withdraws a backend as soon as its task count is deleted", async () => {
  const fixture = await ServiceFixture.create(2);
  await fixture.serve("web", { Constraints: ["node.hostname==host1"] });
  await fixture.run(2, "client");
  await fixture.pass(6);
  assert.deepEqual(fixture.backends(2), ["192.0.2.1 1"]);
  const { records } = fixture.host(2).node;
  const [key] = records.all(backendTable).keys();
  await records.apply({ Complete: false, Records: { [backendTable.keyPrefix + key]: null } });
  await fixture.pass(0.01);
  assert.deepEqual(fixture.backends(2), []);
});

test("revalidates nothing on an idle node, except for a full check once a minute", async (t) => {
  const fixture = await ServiceFixture.create(2);
  await fixture.run(1, "far");
  await fixture.run(2, "near");
  await fixture.pass(6);
  const { mock } = t.mock.method(serviceFeature as Required<typeof serviceFeature>, "checkClaims"); // it has this hook
  const ends = fixture.remotes(2).map(({ id }): RemoteUpdate => ({ kind: "end", id }));
  await fixture.cluster.during(fixture.host(2).controller.updateRemotes(ends));
  await fixture.pass(30);
  assert.equal(mock.callCount(), 0);
  await fixture.pass(35);
  assert.ok(fixture.resolves(2, "far"));
});

for (const [where, host] of [
  ["another node", 3],
  ["this node", 2],
] as const)
  test(`restores an endpoint within seconds after one on ${where} has briefly used its MAC address`, async () => {
    const fixture = await ServiceFixture.create(3);
    const options = { macAddress: parseMac("02:aa:00:00:00:01") };
    await fixture.run(1, "far", "front", options);
    await fixture.run(2, "near");
    await fixture.pass(11);
    const { controller } = fixture.host(host);
    await fixture.run(host, "rival", "front", options);
    await fixture.pass(1);
    assert.ok(!fixture.resolves(2, "far"));
    const rival = controller.sandboxes().find(({ containerId }) => containerId === "rival") ?? assert.fail();
    await fixture.cluster.during(rival.delete());
    await fixture.pass(6);
    assert.ok(fixture.resolves(2, "far"));
  });
