// What other operations, plugins and the kernel can see while a commit is running or being undone.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { parseAddress, WeftError } from "../../../../src/core/index.ts";
import type { Store } from "../../../../src/core/store/index.ts";
import { type Kernel, KernelError } from "../../../../src/linux/kernel/index.ts";
import { withOverrides } from "../../../../src/network/cnm/dry-run/with-overrides.ts";
import { Policy } from "../../../../src/network/policy-rules/index.ts";
import { gate } from "../../../linux/reconciler/reconciler-fixture.ts";
import { FakePluginDriver } from "../../drivers/fake-plugin-driver.ts";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { idOf } from "../samples.ts";
import { type World, withFakeHost } from "../world.ts";

function withPlugin(body: (world: World, plugin: FakePluginDriver) => Promise<void>): Promise<void> {
  let plugin: FakePluginDriver | undefined;
  return withFakeHost((world) => body(world, plugin ?? assert.fail()), {
    drivers: (hand) => {
      plugin = new FakePluginDriver(hand);
      return [plugin];
    },
  });
}

test("an undone connect keeps its policy rules until its link is gone", () =>
  withPlugin(async ({ controller, bare, fakeKernel }, plugin) => {
    assert.ok(bare.facts instanceof FakeHostFacts);
    bare.facts.sysctls.set("net/bridge/bridge-nf-call-iptables", "0");
    const closed = await controller.createNetwork("bridge", "closed");
    const policy = Policy.parse({ name: "closed", network: "closed", select: {}, ingress: [], egress: [] });
    await controller.policies.set({ scope: "local", policies: [policy] });
    await controller.createSandbox("db", { endpoints: [{ network: closed }] });
    const network = await controller.createNetwork("plugin", "other");
    const sandbox = await controller.createSandbox("web", { endpoints: [{ network }] });

    fakeKernel.operations.length = 0;
    plugin.failure = { verb: "revokeExternalConnectivity", how: "throws" };
    await assert.rejects(sandbox.connect(closed, { priority: 1 }));
    const deleted = fakeKernel.operations.flatMap(({ op, object }) => (op === "delete" ? object.kind : []));
    assert.ok(
      deleted.includes("link") && deleted.indexOf("link") < deleted.indexOf("nft-element"),
      String(deleted),
    );
  }));

test("a rename that may still fail keeps its old name reserved", () =>
  withFakeHost(async ({ controller, resources }) => {
    const network = await controller.createNetwork("bridge", "app");
    const sandbox = await controller.createSandbox("web", { endpoints: [{ network }] });
    let rival: Promise<void> | undefined;
    resources.onAcquire = ({ spec }) => {
      if (!JSON.stringify(spec).includes('"site"')) return;
      rival ??= assert.rejects(controller.createSandbox("web"), { code: "SANDBOX_EXISTS" });
      throw new Error("the name cannot be published");
    };
    await assert.rejects(sandbox.update({ name: "site" }), /cannot be published/);
    await rival;
    assert.deepEqual(
      controller.sandboxes().map(({ containerId }) => containerId),
      ["web"],
    );
  }));

test("an endpoint gets the container's name when a rename overlaps with the connect", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app");
    const sandbox = await controller.createSandbox("web");
    await Promise.all([sandbox.connect(network), sandbox.update({ name: "site" })]);
    assert.deepEqual(
      network.endpoints().map(({ name }) => name),
      ["site"],
    );
  }));

test("a connect goes ahead of a network deletion that is requested right after it", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app");
    const sandbox = await controller.createSandbox("web");
    await Promise.all([
      sandbox.connect(network),
      assert.rejects(network.delete(), { code: "NETWORK_HAS_ENDPOINTS" }),
    ]);
  }));

test("an endpoint that failed to join on a full disk can join once there is space", () => {
  let isFull = false;
  const store = (real: Store) =>
    withOverrides(real, {
      transact: (work) =>
        isFull ? Promise.reject(new WeftError("DISK_FULL", "the disk is full")) : real.transact(work),
    });
  return withFakeHost(
    async ({ controller }) => {
      const endpoint = await (await controller.createNetwork("bridge", "app")).createEndpoint("web");
      const sandbox = await controller.createSandbox("web");
      isFull = true;
      await assert.rejects(endpoint.join(sandbox), { code: "DISK_FULL" });
      isFull = false;
      await endpoint.join(sandbox);
    },
    { store },
  );
});

test("a concurrent change sends no traffic to a backend whose own rules the kernel then rejects", () =>
  withFakeHost(async ({ controller, fakeKernel }) => {
    const network = await controller.createNetwork("bridge", "app", {
      ipam: { subnets: [{ subnet: "10.1.0.0/24" }] },
    });
    const task = await controller.createSandbox("task", {
      endpoints: [{ network, ipv4Address: "10.1.0.7" }],
    });
    const client = await controller.createSandbox("client", { endpoints: [{ network }] });
    const [id, vips, ports] = [
      idOf("api"),
      [parseAddress("10.1.0.200")],
      [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const,
    ];
    const service = {
      id,
      network: network.id,
      name: "api",
      aliases: [],
      vips,
      ports,
      balance: "round-robin",
    } as const;
    await controller.setServices([service]);

    let concurrent: Promise<unknown> | undefined;
    fakeKernel.onOperation = ({ op, object }) => {
      if (op !== "create" || object.kind !== "nft-table" || object.netns !== task.key || concurrent)
        return undefined;
      concurrent = controller.setServices([{ ...service, aliases: ["other"] }]);
      return new KernelError({ errno: 95, call: "create", object: "chain" });
    };
    await assert.rejects((task.endpoints()[0] ?? assert.fail()).setBackend({ service: id, weight: 1 }), {
      code: "KERNEL",
    });
    await concurrent;
    const inClient = fakeKernel.operations.filter(
      ({ object }) => object.kind === "nft-slots" && object.netns === client.key,
    );
    assert.doesNotMatch(JSON.stringify(inClient), /10\.1\.0\.7/);
  }));

test("a plugin that failed to become the gateway doesn't fail a connect that leaves the gateway alone", () =>
  withPlugin(async ({ controller }, plugin) => {
    const [first, second] = [
      await controller.createNetwork("bridge", "first"),
      await controller.createNetwork("plugin", "second"),
    ];
    const sandbox = await controller.createSandbox("web", {
      endpoints: [{ network: first }, { network: second }],
    });
    plugin.failure = { verb: "programExternalConnectivity", how: "throws" };
    await first.endpoint("web").leave();
    plugin.calls.length = 0;
    await sandbox.connect(await controller.createNetwork("bridge", "inside", { internal: true }));
    assert.deepEqual(plugin.calls, []);
  }));

test("a task's address isn't reused while another sandbox still balances to it", () => {
  const [slowUpdateStarted, slowUpdateDone] = [gate(), gate()];
  let slowNetns: string | undefined;
  const kernel = (real: Kernel) =>
    withOverrides(real, {
      async apply(operations) {
        if (operations.some(({ object }) => object.kind === "nft-slots" && object.netns === slowNetns)) {
          slowUpdateStarted.open();
          await slowUpdateDone.opened;
        }
        return real.apply(operations);
      },
    });
  return withFakeHost(
    async ({ controller }) => {
      const network = await controller.createNetwork("bridge", "app", {
        ipam: { subnets: [{ subnet: "10.1.0.0/24" }] },
      });
      const task = await controller.createSandbox("task", { endpoints: [{ network }] });
      const client = await controller.createSandbox("client", { endpoints: [{ network }] });
      const [id, vips] = [idOf("api"), [parseAddress("10.1.0.200")]];
      await controller.setServices([
        { id, network: network.id, name: "api", aliases: [], vips, ports: [], balance: "round-robin" },
      ]);
      await network.endpoint("task").setBackend({ service: id, weight: 1 });
      const before = network.status().pools;

      slowNetns = client.key;
      const deleted = task.delete();
      await slowUpdateStarted.opened;
      for (let turn = 0; turn < 20; turn++) await setImmediate(); // enough for the in-memory removal to finish
      const during = network.status().pools;
      slowUpdateDone.open();
      await deleted;
      await controller.idle();
      assert.deepEqual(during, before);
      assert.notDeepEqual(network.status().pools, before);
    },
    { kernel },
  );
});
