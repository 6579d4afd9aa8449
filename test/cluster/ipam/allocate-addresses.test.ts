import assert from "node:assert/strict";
import { test } from "node:test";
import { createSigningRequest, type Role } from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import type { AddressesRequest } from "../../../src/cluster/protocol.ts";
import { type Id, systemClock, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import { front, nodeInfo } from "../manager/manager-fixture.ts";

const { request: SigningRequest } = await createSigningRequest();

async function network() {
  const manager = new Manager(new MemoryStore(), { ...systemClock, sleep: async () => {} }, systemRandom, [
    serviceFeature,
  ]);
  await manager.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const join = async (number: number, role: Role) =>
    (
      await manager.authority.join(manager.authority.joinToken(role), {
        SigningRequest,
        Node: nodeInfo(number),
      })
    ).Node;
  const [leader, worker] = [await join(1, "manager"), await join(2, "worker")];
  const subnets = [{ subnet: "10.0.0.0/24" }, { subnet: "fd00::/64" }];
  const { id } = await manager.createNetwork({ ...front, ipv6: true, subnets });
  const assign = async (node: Id, more: Partial<AddressesRequest>) => {
    const request = {
      Subnet: "10.0.0.0/24",
      Kept: [],
      Chosen: [],
      Count: 0,
      Recall: false,
      Revision: 0,
      ...more,
    };
    return (await manager.assignAddresses(node, id, request)).Addresses.length;
  };
  return { manager, leader, worker, assign };
}

const whole = Array.from({ length: 254 }, (_, i) => `10.0.0.${i + 1}`);

test("names the node that holds the most addresses when a subnet is full", async () => {
  const { leader, worker, assign } = await network();
  assert.equal(await assign(worker, { Kept: whole }), 254);
  assert.equal(await assign(leader, { Kept: whole }), 0);
  await assert.rejects(
    assign(leader, { Count: 1 }),
    /no free addresses\. Node host2 holds the most addresses \(254\)$/,
  );
});

test("limits a node to 2048 addresses in a large subnet", async () => {
  const { worker, assign } = await network();
  for (const round of [1, 2]) {
    const Kept = Array.from({ length: 2048 }, (_, i) => `fd00::${round}:${i.toString(16)}`);
    assert.equal(await assign(worker, { Subnet: "fd00::/64", Kept }), 2048);
    const more = round === 1 ? { Count: 1 } : { Chosen: ["fd00::5"] };
    await assert.rejects(assign(worker, { Subnet: "fd00::/64", Kept, ...more }), /limit of 2048 addresses/);
  }
});

test("asks other nodes to return unused IP addresses only when reclaiming is allowed", async () => {
  const { manager, leader, worker, assign } = await network();
  await assign(leader, { Kept: whole });
  for (const Recall of [false, true]) {
    await assert.rejects(assign(worker, { Count: 1, Recall }), {
      code: "NO_AVAILABLE_ADDRESSES",
    });
    assert.equal(manager.networks()[0]?.recalls, Number(Recall));
  }
});
