import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { type Id, macFromIpv4, parseAddress, parseIpv4 } from "../../../../src/core/index.ts";
import { KernelError, meshTableName } from "../../../../src/linux/kernel/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import { Policy } from "../../../../src/network/policy-rules/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { type World, withFakeHost } from "../world.ts";

const id = (digit: number) => String(digit).repeat(64) as Id; // 64 hexadecimal digits
const backend = { service: id(1), weight: 1 };

function withPublishedService(work: (world: World, network: Id) => Promise<void>): Promise<void> {
  const prepared = async (world: World) => {
    const { id: network } = await world.controller.createNetwork("overlay", "net", {
      options: { [overlayOption.vni]: "70000" },
      ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
    });
    const vips = [parseAddress("10.7.0.200")];
    const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
    const service = {
      id: id(1),
      network,
      name: "api",
      aliases: [],
      vips,
      ports,
      balance: "round-robin",
    } as const;
    assert.deepEqual(await world.controller.setServices([service]), []);
    await work(world, network);
    await world.settle();
    assert.deepEqual(await world.controller.drift(), []);
  };
  return withFakeHost(prepared, { overlay: overlayFacts() });
}

async function taskOn({ controller }: World, network: Id, userNamespace = false) {
  const sandbox = await controller.createSandbox("task", {
    userNamespace,
    endpoints: [{ network: { id: network } }],
  });
  return sandbox.endpoints()[0] ?? assert.fail();
}

/** Lists the families of the mesh's tables and the keys of their elements, in all namespaces. */
function meshObjects({ fakeKernel }: World): readonly string[] {
  return fakeKernel
    .all()
    .flatMap(({ object }) => {
      if (object.kind === "nft-table" && object.definition.table === meshTableName)
        return [object.definition.family];
      return object.kind === "nft-element" && object.table === meshTableName
        ? [String(object.element.key)]
        : [];
    })
    .sort();
}

for (const [situation, hasHook, userNamespace, needsSourceNat] of [
  ["with the egress hook", true, false, undefined],
  ["without the egress hook", false, false, true],
  ["in a user namespace", true, true, true],
] as const)
  test(`a task ${situation} ${needsSourceNat ? "asks for source NAT" : "routes its own replies"}`, () =>
    withPublishedService(async (world, network) => {
      const endpoint = await taskOn(world, network, userNamespace);
      mock.method(world.bare.facts, "missingFeature", (name: string) =>
        name === "nftables egress" && !hasHook ? { name } : undefined,
      );
      await endpoint.setBackend({ ...backend, weight: 0, isStarting: true });
      await endpoint.setBackend(backend);
      assert.equal(endpoint.record().join?.backend?.needsSourceNat, needsSourceNat);
      assert.deepEqual(meshObjects(world), needsSourceNat ? [] : ["inet", "netdev"]);
    }));

test("applies source NAT only to the remote tasks that ask for it", () =>
  withPublishedService(async (world, network) => {
    for (const [number, needsSourceNat, expected] of [
      [7, undefined, []],
      [8, true, ["10.7.0.108", "inet"]],
    ] as const) {
      const address = `10.7.0.10${number}`;
      const endpoint = {
        id: id(number),
        network,
        node: id(2),
        names: [],
        addresses: [parseAddress(address)],
        macAddress: macFromIpv4(parseIpv4(address)),
        vtep: parseAddress("192.0.2.2"),
        backend: { ...backend, needsSourceNat },
      };
      await world.controller.updateRemotes([{ kind: "endpoint", endpoint }]);
      assert.deepEqual(meshObjects(world), expected);
    }
  }));

test("an endpoint whose rules the kernel rejects does not become a backend", () =>
  withPublishedService(async (world, network) => {
    const endpoint = await taskOn(world, network);
    world.fakeKernel.onOperation = ({ object }) =>
      object.kind === "nft-table" && object.definition.family === "netdev"
        ? new KernelError({ errno: 95, call: "create", object: "chain" })
        : undefined;
    await assert.rejects(endpoint.setBackend(backend), { code: "KERNEL" });
    assert.deepEqual([endpoint.record().join?.backend, meshObjects(world)], [undefined, []]);
  }));

test("a node that can't load a network's policies forwards no mesh clients until they are removed", () =>
  withPublishedService(async ({ controller, bare, fakeKernel }, network) => {
    const address = "10.7.0.107";
    const endpoint = {
      id: id(7),
      network,
      node: id(2),
      names: [],
      addresses: [parseAddress(address)],
      macAddress: macFromIpv4(parseIpv4(address)),
      vtep: parseAddress("192.0.2.2"),
      backend,
    };
    await controller.updateRemotes([{ kind: "endpoint", endpoint }]);
    const forwards = () => fakeKernel.all().some(({ object }) => "set" in object && object.set === "slots");
    mock.method(bare.facts, "missingFeature", (name: string) =>
      name === "nftables policy" ? { name } : undefined,
    );
    const policy = Policy.parse({ name: "closed", network: "net", select: {}, ingress: [] });
    await controller.policies.set({ scope: "global", policies: [policy] });
    assert.equal(forwards(), false);
    await controller.policies.set({ scope: "global", policies: [] });
    assert.equal(forwards(), true);
  }));
