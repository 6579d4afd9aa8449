import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import type { HostChange } from "../../../../src/linux/facts/index.ts";
import {
  hostNetns,
  type Kernel,
  KernelError,
  linkIdentity,
  neighborIdentity,
} from "../../../../src/linux/kernel/index.ts";
import { FakeHostFacts } from "../dry-run/fake-host.ts";
import { type World, withFakeHost } from "../world.ts";

const flushed: HostChange = { change: "rules", tables: [], ours: true, chains: true, program: "nft" };
const foreignChange: HostChange = {
  change: "rules",
  tables: [],
  ours: false,
  chains: true,
  program: "iptables",
};

function factsOf(world: World): FakeHostFacts {
  const { facts } = world.bare;
  assert.ok(facts instanceof FakeHostFacts);
  return facts;
}

/** Waits until the controller has processed the changes. */
async function processChanges(world: World): Promise<void> {
  world.clock.wakeAll();
  await world.settle();
  for (let turn = 0; turn < 20; turn++) await new Promise<void>((resolve) => setImmediate(resolve));
}

async function linksIn(world: World): Promise<readonly string[]> {
  const found = await world.bare.kernel.read({ namespaces: [hostNetns], lookUp: [] });
  return found.flatMap(({ object }) =>
    object.kind === "link" && object.netns === hostNetns ? [object.name] : [],
  );
}

const repaired = (world: World) => world.events.filter(({ event }) => event === "repaired");

const withNetwork = (work: (world: World) => Promise<void>) =>
  withFakeHost(
    async (world) => {
      await world.controller.createNetwork("bridge", "n1");
      await work(world);
    },
    { selfRepair: true },
  );

test("restores flushed nftables rules and reports which process flushed them", () =>
  withNetwork(async (world) => {
    world.hand.flushNftables();
    factsOf(world).changeHost(flushed);
    await processChanges(world);
    assert.deepEqual(await world.controller.drift(), []);
    const [event] = repaired(world);
    assert.ok(event?.event === "repaired");
    assert.equal(event.by, "nft");
    assert.deepEqual(event.what, ["network n1: nft-table inet weft deleted"]);
    assert.equal(world.controller.repairs.repairs, 1);
    assert.ok(world.controller.repairs.repairedObjects > 5, "table elements are counted too");
  }));

test("names the affected container and network when reporting a repaired veth", () =>
  withNetwork(async (world) => {
    const { controller, hand } = world;
    await controller.createSandbox("web", { endpoints: [{ network: controller.network("n1") }] });
    hand.flushNftables();
    factsOf(world).changeHost(flushed);
    await processChanges(world);
    const [host] = (await linksIn(world)).filter((name) => name.startsWith("veth"));
    assert.ok(host !== undefined);
    hand.deleteLink(host);
    factsOf(world).changeHost({ change: "links", links: [host] });
    await processChanges(world);
    const [, event] = repaired(world);
    assert.deepEqual(event, { event: "repaired", by: undefined, what: ["web on n1: link deleted"] });
  }));

test("repairs nothing if a host change leaves weft's interfaces and rules intact", () =>
  withNetwork(async (world) => {
    factsOf(world).changeHost(flushed);
    factsOf(world).changeHost({ change: "links", links: ["br-n1"] });
    factsOf(world).changeHost({ change: "unknown" });
    await processChanges(world);
    assert.deepEqual(repaired(world), []);
  }));

test("starts a repair for a deleted neighbor entry only if weft still needs the entry", () =>
  withNetwork(async (world) => {
    const bridge = `br-${world.controller.network("n1").id.slice(0, 12)}`;
    world.hand.deleteLink(bridge);
    // A bridge network has no neighbor entries, so use the bridge itself as the needed object.
    for (const [entry, repairs] of [
      [neighborIdentity(hostNetns, bridge, parseAddress("10.0.0.9")), 0],
      [linkIdentity(hostNetns, bridge), 1],
    ] as const) {
      factsOf(world).changeHost({ change: "entries", entries: [entry] });
      await processChanges(world);
      assert.equal(world.controller.repairs.repairs, repairs);
    }
  }));

test("backs off up to 500 ms when another process keeps deleting weft's rules", () =>
  withNetwork(async (world) => {
    const before = world.clock.sleeps.length;
    for (let round = 0; round < 9; round++) {
      world.hand.flushNftables();
      for (let i = 0; i < 3; i++) factsOf(world).changeHost(flushed);
      await processChanges(world);
    }
    assert.equal(world.controller.repairs.repairs, 9);
    const waits = world.clock.sleeps.slice(before).filter((ms) => ms >= 50);
    assert.deepEqual(waits, [50, 100, 200, 400, 500, 500, 500, 500, 500]);
  }));

test("backoff for a repeatedly deleted bridge does not delay firewall repairs", () =>
  withNetwork(async (world) => {
    const bridge = () => `br-${world.controller.network("n1").id.slice(0, 12)}`;
    const before = world.clock.sleeps.length;
    for (let round = 0; round < 10; round++) {
      world.hand.deleteLink(bridge());
      factsOf(world).changeHost({ change: "links", links: [bridge()] });
      await processChanges(world);
    }
    const waits = () => world.clock.sleeps.slice(before).filter((ms) => ms >= 50);
    assert.deepEqual(waits(), [50, 100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
    world.hand.flushNftables();
    factsOf(world).changeHost(flushed);
    await processChanges(world);
    assert.equal(waits().at(-1), 50);
    assert.deepEqual(await world.controller.drift(), []);
  }));

test("pauses for four times a slow repair's duration before repairing again", () =>
  withNetwork(async (world) => {
    const bridge = `br-${world.controller.network("n1").id.slice(0, 12)}`;
    const { kernel } = world.bare;
    const apply = kernel.apply.bind(kernel);
    kernel.apply = (operations) => {
      world.clock.pass(1000);
      return apply(operations);
    };
    for (let round = 0; round < 2; round++) {
      world.hand.deleteLink(bridge);
      factsOf(world).changeHost({ change: "links", links: [bridge] });
      await processChanges(world);
    }
    assert.equal(Math.floor((world.clock.sleeps.at(-1) ?? 0) / 1000), 4);
  }));

test("a firewall change during startup does not trigger a premature repair", () =>
  withNetwork(async (world) => {
    const facts = factsOf(world);
    const follow = facts.watchHost.bind(facts);
    facts.watchHost = (listener) => {
      listener(flushed);
      return follow(listener);
    };
    const events = world.events.length;
    await world.restart();
    await processChanges(world);
    assert.deepEqual(await world.controller.drift(), []);
    assert.deepEqual(world.events.slice(events), []);
  }));

test("keeps an accept rule in another firewall's FORWARD chain only while weft has networks", () =>
  withNetwork(async (world) => {
    const facts = factsOf(world);
    const chain = { family: "ip", table: "filter", chain: "FORWARD" } as const;
    const rule = { kind: "accept-rule", netns: hostNetns, ...chain } as const;
    const rules = () => world.fakeKernel.all().filter(({ object }) => object.kind === "accept-rule");
    world.fakeKernel.addForeignChains([{ netns: hostNetns, ...chain }]);
    facts.foreignChains = [chain];
    facts.changeHost(foreignChange);
    await processChanges(world);
    assert.deepEqual(rules(), []);
    facts.foreignChains = [{ ...chain, acceptIn: chain.chain }];
    facts.changeHost(foreignChange);
    await processChanges(world);
    assert.deepEqual(
      rules().map(({ object }) => object),
      [rule],
    );
    await world.controller.network("n1").delete();
    await world.settle();
    assert.deepEqual(rules(), []);
    await world.controller.createNetwork("bridge", "n2");
    assert.equal(rules().length, 1);
    await world.restart();
    assert.equal(rules().length, 1);
    assert.deepEqual(await world.controller.drift(), []);
  }));

test("retries removing an accept rule that another firewall had locked", async () => {
  let isLocked = false;
  const locked = (kernel: Kernel): Kernel => ({
    read: (query) => kernel.read(query),
    run: (effects) => kernel.run(effects),
    close: () => kernel.close(),
    apply: async (operations) =>
      isLocked && operations.some(({ object }) => object.kind === "accept-rule")
        ? operations.map(() => new KernelError({ call: "delete", object: "rule", errno: 16 }))
        : kernel.apply(operations),
  });
  const work = async (world: World) => {
    const chain = { family: "ip", table: "filter", chain: "FORWARD" } as const;
    world.fakeKernel.addForeignChains([{ netns: hostNetns, ...chain }]);
    factsOf(world).foreignChains = [{ ...chain, acceptIn: chain.chain }];
    factsOf(world).changeHost(foreignChange);
    await processChanges(world);
    const rules = () => world.fakeKernel.all().filter(({ object }) => object.kind === "accept-rule");
    await world.controller.createNetwork("bridge", "n1");
    assert.equal(rules().length, 1);
    isLocked = true;
    await world.controller.network("n1").delete();
    await world.settle();
    assert.equal(rules().length, 1);
    isLocked = false;
    factsOf(world).changeHost(foreignChange);
    await processChanges(world);
    assert.deepEqual(rules(), []);
  };
  await withFakeHost(work, { selfRepair: true, kernel: locked });
});

test("emits an event when monitoring of the host's network configuration fails", () =>
  withNetwork(async (world) => {
    const error = new Error("no more");
    // The type requires a WeftError, but any error will do here.
    factsOf(world).changeHost({ change: "ended", error: error as never });
    assert.ok(world.events.some((event) => event.event === "follow-failed" && event.error === error));
  }));

test("tracks the host's uplink bridges only while another firewall filters forwarded traffic", () =>
  withNetwork(async (world) => {
    const facts = factsOf(world);
    const uplinks = () =>
      world.fakeKernel
        .all()
        .flatMap(({ object }) =>
          object.kind === "nft-element" && object.set === "uplinks" ? object.element.key : [],
        );
    const after = async (change: HostChange) => {
      facts.changeHost(change);
      for (const _loop of ["uplinks", "rules"]) await processChanges(world);
      return uplinks();
    };
    const chain = { family: "ip", table: "filter", chain: "FORWARD" } as const;
    world.fakeKernel.addForeignChains([{ netns: hostNetns, ...chain }]);
    facts.uplinks = ["br0"];
    facts.foreignChains = [chain];
    assert.deepEqual(await after(foreignChange), []);
    facts.legacyIptables = true;
    assert.deepEqual(await after(foreignChange), ["br0"]);
    facts.legacyIptables = false;
    facts.foreignChains = [{ ...chain, acceptIn: chain.chain }];
    facts.uplinks = ["br1"];
    assert.deepEqual(await after(foreignChange), ["br1"]);
    facts.uplinks = ["br2"];
    assert.deepEqual(await after({ change: "other links", links: ["br2"] }), ["br2"]);
    facts.uplinks = ["br3"];
    assert.deepEqual(await world.controller.repair(), []);
    assert.deepEqual(uplinks(), ["br3"]);
    await world.controller.network("n1").delete();
    await world.settle();
    assert.deepEqual(uplinks(), []);
    assert.deepEqual(await world.controller.drift(), []);
  }));
