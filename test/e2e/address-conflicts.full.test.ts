import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { addressPart } from "../../src/core/index.ts";
import { Controller, type Network } from "../../src/index.ts";
import type { ControllerEvent } from "../../src/network/cnm/index.ts";
import { WireDriver } from "../network/cnm/wire-driver.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import { linkOf, RawLink } from "../support/packets/index.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hasLinkLocal } from "./uplink.ts";

/** The network's bridge. One of its ports connects to the external machine. */
const bridge = "lan0";
const subnets = [{ subnet: "10.9.0.0/24" }, { subnet: "fd00:9::/64" }];

interface Fixture {
  readonly host: TestHost;
  readonly controller: Controller;
  readonly network: Network;
  /** An external machine that weft does not manage. */
  readonly machine: TestNetns;
  readonly events: readonly ControllerEvent[];
  /** Closes the controller and opens another. */
  restart(): Promise<void>;
}

/** Runs `work` with a network bridged to an external machine. */
async function withLan(work: (fixture: Fixture) => Promise<void>, options = {}): Promise<void> {
  await withHost(
    async (host) => {
      const events: ControllerEvent[] = [];
      const open = () =>
        Controller.open({
          ...host.options,
          extraDrivers: [new WireDriver()],
          onEvent: (event) => events.push(event),
        });
      let controller = await open();
      const restart = async () => {
        await controller.close();
        controller = await open();
      };
      try {
        const network = await controller.createNetwork("wire", "lan", {
          ipv6: true,
          options: { "com.docker.network.bridge.name": bridge, ...options },
          ipam: { subnets },
        });
        await addMachine(host);
        await work({ host, controller, network, machine: host.outside, events, restart });
      } finally {
        await controller.purge();
      }
    },
    { opened: false },
  );
}

async function addMachine({ netns, outside }: TestHost): Promise<void> {
  netns.exec("ip", "link", "add", "up0", "type", "veth", "peer", "name", "wire0", "netns", outside.path);
  netns.exec("ip", "link", "set", "up0", "master", bridge);
  for (const [where, link] of [
    [netns, "up0"],
    [outside, "wire0"],
  ] as const)
    where.exec("ip", "link", "set", link, "up");
  // A machine ignores neighbor solicitations until its link-local address is ready.
  await until("the external machine is online", () => hasLinkLocal(outside, "wire0"));
}

/** Assigns an address to the machine, skipping duplicate address detection. */
function assign(machine: TestNetns, address: string): void {
  const nodad = address.includes(":") ? ["nodad"] : [];
  machine.exec("ip", "address", "add", address, "dev", "wire0", ...nodad);
}

const addressesOf = (network: Network): readonly string[] =>
  network
    .endpoints()
    .flatMap((endpoint) => endpoint.record().addresses.map(({ address }) => addressPart(address)))
    .sort();

test("rejects a static IP that another machine on the LAN is using", async () => {
  await withLan(async ({ controller, network, machine, events }) => {
    assign(machine, "10.9.0.50/24");
    assign(machine, "fd00:9::50/64");
    const { mac } = linkOf(machine.path, "wire0");
    const sandbox = await controller.createSandbox("c1");
    for (const asked of [{ ipv4Address: "10.9.0.50" }, { ipv6Address: "fd00:9::50" }]) {
      const [address] = Object.values(asked);
      await assert.rejects(sandbox.connect(network, asked), {
        code: "ADDRESS_CONFLICT",
        kind: "Conflict",
        message: new RegExp(`^address ${address} is already in use by ${mac} on ${bridge}\\. `),
        details: { address, mac, link: bridge },
      });
      assert.deepEqual(network.endpoints(), []);
    }
    // The failed connects released their addresses, so allocation starts from the beginning.
    await sandbox.connect(network);
    assert.deepEqual(addressesOf(network), ["10.9.0.2", "fd00:9::2"]);
    const endpoint = await network.createEndpoint("later", { ipv4Address: "10.9.0.50" });
    const other = await controller.createSandbox("c2");
    await assert.rejects(endpoint.join(other), { code: "ADDRESS_CONFLICT" });
    assert.equal(endpoint.record().join, undefined);
    machine.exec("ip", "address", "del", "10.9.0.50/24", "dev", "wire0");
    await endpoint.join(other);
    // An endpoint can rejoin, because it does not conflict with its own address.
    await endpoint.leave();
    await endpoint.join(other);
    assert.deepEqual(events, []);
  });
});

test("automatic IP allocation skips addresses that another machine on the LAN is using", async () => {
  await withLan(async ({ controller, network, machine, events }) => {
    for (let i = 2; i < 12; i++) assign(machine, `10.9.0.${i}/24`);
    assign(machine, "fd00:9::2/64");
    const { mac } = linkOf(machine.path, "wire0");
    const sandbox = await controller.createSandbox("c1", { endpoints: [{ network }] });
    assert.deepEqual(addressesOf(network), ["10.9.0.12", "fd00:9::3"]);
    const [event] = events;
    assert.ok(event?.event === "address-conflict" && events.length === 1);
    assert.equal(event.what, "c1 on lan");
    assert.deepEqual(event.taken, ["10.9.0.12/24", "fd00:9::3/64"]);
    assert.equal(event.conflicts.length, 11);
    assert.ok(event.conflicts.every((one) => one.mac === mac));
    // Skipped addresses are not reserved, so they can be allocated once the machine is gone.
    await sandbox.delete();
    await controller.idle();
    machine.exec("ip", "link", "set", "wire0", "down");
    await controller.createSandbox("c2", { endpoints: [{ network }] });
    assert.deepEqual(addressesOf(network), ["10.9.0.2", "fd00:9::2"]);
  });
});

test("50 containers connecting at once get unique IPs that no other machine on the LAN uses", async () => {
  await withLan(async ({ host, controller, network, machine }) => {
    for (let i = 10; i < 20; i++) assign(machine, `10.9.0.${i}/24`);
    const names = Array.from({ length: 50 }, (_, i) => `c${i}`);
    await Promise.all(names.map((name) => controller.createSandbox(name, { endpoints: [{ network }] })));
    const addresses = addressesOf(network);
    assert.equal(new Set(addresses).size, 100);
    for (let i = 10; i < 20; i++) assert.ok(!addresses.includes(`10.9.0.${i}`), `10.9.0.${i}`);
    await controller.idle();
    await until("all packet sockets are closed", () => {
      const text = host.netns.run(() => readFileSync("/proc/thread-self/net/packet", "utf8"));
      return text.trim().split("\n").length === 1;
    });
  });
});

test("skips duplicate IP detection in a dry run, on restart or when disabled", async () => {
  const asked = async (machine: TestNetns, work: () => Promise<unknown>) => {
    await using raw = RawLink.open(machine.path, "wire0");
    await work();
    return raw.drain().some((frame) => isProbe(frame, "0a090002"));
  };
  await withLan(async ({ controller, network, machine, restart }) => {
    const { controller: fake, close } = await controller.dryRun();
    const planned = await asked(machine, () =>
      fake.createSandbox("c1", { endpoints: [{ network: fake.network("lan") }] }),
    );
    await close();
    assert.equal(planned, false);
    assert.equal(
      await asked(machine, () => controller.createSandbox("c1", { endpoints: [{ network }] })),
      true,
    );
    const restarted = await asked(machine, restart);
    assert.equal(restarted, false);
  });
  await withLan(
    async ({ controller, network, machine }) => {
      assign(machine, "10.9.0.2/24");
      const join = () => controller.createSandbox("c1", { endpoints: [{ network }] });
      assert.equal(await asked(machine, join), false);
      assert.deepEqual(addressesOf(network), ["10.9.0.2", "fd00:9::2"]);
    },
    { "weft.conflict_probe": "false" },
  );
});

/** Returns whether `frame` is an ARP probe for `address` (in hex). */
function isProbe(frame: Buffer, address: string): boolean {
  return (
    frame.toString("hex", 12, 14) === "0806" &&
    frame.toString("hex", 28, 42) === `00000000000000000000${address}`
  );
}

test("canceling a network connect during duplicate IP detection leaves nothing behind", async () => {
  await withLan(async ({ controller, network }) => {
    const sandbox = await controller.createSandbox("c1");
    const abort = new AbortController();
    const joining = sandbox.connect(network, { signal: abort.signal });
    const rejected = assert.rejects(joining, { code: "ABORTED" });
    // The address and endpoint name stay reserved during the probe.
    await assert.rejects(network.delete(), { code: "NETWORK_HAS_ENDPOINTS" });
    abort.abort(new Error("enough"));
    await rejected;
    await sandbox.connect(network);
    assert.deepEqual(addressesOf(network), ["10.9.0.2", "fd00:9::2"]);
    await sandbox.delete();
    await network.delete();
  });
});

test("deleting a container during duplicate IP detection leaves no network endpoint behind", async () => {
  await withLan(async ({ controller, network }) => {
    const sandbox = await controller.createSandbox("c1");
    const rejected = assert.rejects(sandbox.connect(network), { code: "SANDBOX_NOT_FOUND" });
    await sandbox.delete();
    await rejected;
    assert.deepEqual(network.endpoints(), []);
    await network.delete();
  });
});
