import assert from "node:assert/strict";
import { mock, test } from "node:test";
import {
  type Id,
  KeyedBatches,
  macFromIpv4,
  oneOffLabel,
  parseAddress,
  parseIpv4,
  serviceLabel,
  stackLabel,
  taskLabel,
} from "../../../../src/core/index.ts";
import { KernelError, meshTableName, serviceTableName } from "../../../../src/linux/kernel/index.ts";
import type { RemoteRecord } from "../../../../src/network/cnm/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import { Policy } from "../../../../src/network/policy-rules/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { type World, withFakeHost } from "../world.ts";

const id = (digit: number) => String(digit).repeat(64) as Id; // 64 hexadecimal digits
const backend = { service: id(1), weight: 1 };

function withPublishedService(
  work: (world: World, network: Id) => Promise<void>,
  balance: "round-robin" | "local" = "round-robin",
): Promise<void> {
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
      balance,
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

for (const hasTimeouts of [true, false])
  test(`load balancers ${hasTimeouts ? "use" : "work without"} the kernel's per-connection timeouts`, () =>
    withPublishedService(async (world, network) => {
      mock.method(world.bare.facts, "missingFeature", (name: string) =>
        name === "nftables timeout" && !hasTimeouts ? { name } : undefined,
      );
      await world.restart();
      await (await taskOn(world, network)).setBackend(backend);
      const tables = world.fakeKernel
        .all()
        .flatMap(({ object }) => (object.kind === "nft-table" ? object.definition : []))
        .filter(({ table }) => table === serviceTableName);
      assert.deepEqual(
        tables.map(({ timeouts }) => timeouts !== undefined),
        [hasTimeouts, hasTimeouts], // the mesh and the VIP
      );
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
    const forwards = () => fakeKernel.all().some(({ object }) => object.kind === "nft-slots");
    mock.method(bare.facts, "missingFeature", (name: string) =>
      name === "nftables policy" ? { name } : undefined,
    );
    const policy = Policy.parse({ name: "closed", network: "net", select: {}, ingress: [] });
    await controller.policies.set({ scope: "global", policies: [policy] });
    assert.equal(forwards(), false);
    await controller.policies.set({ scope: "global", policies: [] });
    assert.equal(forwards(), true);
  }));

/** Adds a task on another node, with the address 10.7.0.10N. */
function addRemoteTask(
  { controller }: World,
  network: Id,
  number: number,
  version = 1,
  state: Partial<RemoteRecord> = {},
): Promise<void> {
  const address = parseIpv4(`10.7.0.10${number}`);
  const location = { node: id(2), vtep: parseAddress("192.0.2.2"), macAddress: macFromIpv4(address) };
  const endpoint = {
    ...location,
    id: id(number),
    network,
    names: [],
    addresses: [address],
    backend: { ...backend, version },
    ...state,
  };
  return controller.updateRemotes([{ kind: "endpoint", endpoint }]);
}

const slotLists = ({ fakeKernel }: World) =>
  fakeKernel.all().flatMap(({ object }) => (object.kind === "nft-slots" ? [object.list] : []));

test("sandboxes share one slot list per VIP, whose order a dry run doesn't affect", () =>
  withPublishedService(async (world, network) => {
    for (const number of [7, 5]) {
      await world.controller.createSandbox(`box${number}`, { endpoints: [{ network: { id: network } }] });
      await addRemoteTask(world, network, number);
    }
    await (await world.controller.dryRun()).close();
    await addRemoteTask(world, network, 6);
    await taskOn(world, network);
    const lists = slotLists(world).filter(({ key }) => String(key) === "10.7.0.200");
    assert.deepEqual([lists.length, new Set(lists).size], [3, 1]);
    assert.deepEqual(
      lists[0]?.elements.map(({ data }) => String(data)),
      ["10.7.0.107", "10.7.0.105", "10.7.0.106"],
    );
  }));

test("forwards a published port to the target port of each task's version", () =>
  withPublishedService(async (world, network) => {
    const service = world.controller.services()[0] ?? assert.fail();
    const ports = [
      { protocol: "tcp", hostPort: 8080, port: 81, oldTargets: [{ version: 1, port: 80 }] },
    ] as const;
    await world.controller.setServices([{ ...service, ports }]);
    await addRemoteTask(world, network, 5, 1);
    await addRemoteTask(world, network, 6, 2);
    assert.deepEqual(
      slotLists(world).flatMap(({ elements }) => elements.map(({ data }) => String(data))),
      ["10.7.0.105,80", "10.7.0.106,81"],
    );
  }));

test("a task that starts next to a ready one causes no update of other sandboxes", (t) =>
  withPublishedService(async (world, network) => {
    await world.controller.setServices([
      { ...(world.controller.services()[0] ?? assert.fail()), stack: "shop" },
    ]);
    await addRemoteTask(world, network, 7);
    const endpoint = await taskOn(world, network);
    const updates = t.mock.method(KeyedBatches.prototype, "add");
    await endpoint.setBackend({ ...backend, weight: 0, isStarting: true });
    assert.equal(updates.mock.callCount(), 0);
    await endpoint.setBackend(backend);
    assert.equal(updates.mock.callCount(), 1);
  }));

test("a stack's tasks reach its starting ones while no other task can serve, and keep their connections", () =>
  withPublishedService(async (world, network) => {
    const { controller, fakeKernel } = world;
    await controller.setServices([{ ...(controller.services()[0] ?? assert.fail()), stack: "shop" }]);
    const create = (name: string, given: Record<string, string>) =>
      controller.createSandbox(name, {
        labels: { given, ofImage: {} },
        endpoints: [{ network: { id: network } }],
      });
    const taskIn = (stack: string) => ({ [taskLabel]: "1", [serviceLabel]: "x", [stackLabel]: stack });
    const member = await create("member", taskIn("shop"));
    await create("other-stack", taskIn("blog"));
    await create("standalone", { [stackLabel]: "shop" });
    const targets = (isMember: boolean) =>
      fakeKernel
        .all()
        .flatMap(({ object }) =>
          object.kind === "nft-slots" && (object.netns === member.key) === isMember
            ? object.list.elements
            : [],
        )
        .map(({ data }) => String(data).replace(/,.*/, "").slice(-1));
    const starting = { backend: { ...backend, weight: 0, isStarting: true } } as const;

    // Outside the stack, two sandboxes and the published port have a slot for each target.
    for (const [number, state, inside, outside] of [
      [5, starting, "5", ""],
      [6, starting, "56", ""],
      [5, {}, "5", "555"],
      [5, { backend: { ...backend, weight: 0 } }, "5", "555"],
      [5, { silent: true }, "6", "555"],
      [6, { ...starting, silent: true }, "5", "555"],
    ] as const) {
      await addRemoteTask(world, network, number, 1, state);
      await world.settle();
      assert.deepEqual(
        [targets(true).join(""), targets(false).join("")],
        [inside, outside],
        JSON.stringify(state),
      );
      if (!("silent" in state))
        assert.ok(!fakeKernel.effects.some(({ effect }) => effect === "delete-flows"));
    }
  }));

test("tells the resolver that a task is a one-off", () =>
  withPublishedService(async ({ controller, resources }, network) => {
    const given = { [taskLabel]: "1", [serviceLabel]: "api", [oneOffLabel]: "true" };
    await controller.createSandbox("run", {
      labels: { given, ofImage: {} },
      endpoints: [{ network: { id: network } }],
    });
    assert.match(JSON.stringify(resources.all.filter(({ type }) => type === "dns-view")), /"isOneOff":true/);
  }));

test("local balancing uses other nodes only while no local task is ready, and cuts no connections", () =>
  withPublishedService(async (world, network) => {
    const endpoint = await taskOn(world, network);
    const [local, remote] = [endpoint.record().addresses[0]?.address.split("/")[0], "10.7.0.107"];
    await addRemoteTask(world, network, 7);
    const { effects, operations } = world.fakeKernel;
    effects.length = 0;
    operations.length = 0;
    for (const [state, expected] of [
      [{ weight: 0, isStarting: true }, remote],
      [{ weight: 1 }, local],
      [{ weight: 0 }, remote],
    ] as const) {
      await endpoint.setBackend({ ...backend, ...state });
      await world.settle();
      const targets = slotLists(world).flatMap(({ elements }) => elements.map(({ data }) => String(data)));
      assert.deepEqual(targets.sort(), [expected, `${expected},80`], "the VIP and the published port");
    }
    assert.ok(!effects.some(({ effect }) => effect === "delete-flows"));
    assert.ok(!operations.some(({ op }) => op === "delete"), "there is always a backend");
  }, "local"));

test("tunes conntrack only in sandboxes with NAT rules, and keeps the values that the user set", () =>
  withPublishedService(async ({ controller, fakeKernel }, network) => {
    const endpoints = [{ network: { id: network } }];
    for (const [name, options, expected] of [
      ["plain", {}, []],
      ["client", { endpoints }, ["1", "3600"]],
      ["dns-nat", { userNamespace: true }, ["1", "3600"]],
      ["strict", { endpoints, sysctls: { "net.netfilter.nf_conntrack_tcp_be_liberal": "0" } }, ["0", "3600"]],
    ] as const) {
      const { key } = await controller.createSandbox(name, options);
      const values = fakeKernel
        .all()
        .flatMap(({ object }) =>
          object.kind === "sysctl" && object.netns === key && object.key.includes("nf_conntrack")
            ? object.value
            : [],
        );
      assert.deepEqual(values.sort(), expected, name);
    }
  }));
