import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { HostDns } from "../../../src/containers/networking/index.ts";
import type { Resolved } from "../../../src/containers/networking/resolved.ts";
import { Jobs } from "../../../src/core/index.ts";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { Policy } from "../../../src/network/policy-rules/index.ts";
import { seededRandom, TestClock } from "../../network/cnm/deterministic.ts";
import { type World, withFakeHost } from "../../network/cnm/world.ts";
import { overlayFacts } from "../../network/drivers/overlay/overlay-facts.ts";

/** A fake systemd-resolved that records its settings. Lookups succeed once it has been configured. */
class FakeResolved implements Resolved {
  isUp = true;
  failure: Error | undefined;
  readonly settings: string[] = [];
  readonly isRunning = () => this.isUp;
  readonly resolvectl = async (...args: readonly string[]) => {
    if (this.failure !== undefined) throw this.failure;
    if (args[0] !== "status") this.settings.push(args.join(" "));
    return this.settings.join("\n");
  };
  readonly lookUp = async (name: string) => {
    assert.ok(name === "resolver.weft.internal." && this.settings.length > 0);
    return "127.0.0.77";
  };
}

function createHostDns({ controller }: World, resolved: FakeResolved, lookUp = resolved.lookUp) {
  const clock = new TestClock();
  const jobs = new Jobs({ clock, random: seededRandom("names"), log: { info: () => {}, warn: () => {} } });
  const nextRun = async () => {
    await nextTurn();
    clock.wakeAll();
    await nextTurn();
  };
  return { names: new HostDns({ controller, jobs, clock, resolved, lookUp }), clock, jobs, nextRun };
}

async function exposeBridge({ controller }: World) {
  const network = await controller.createNetwork("bridge", "app");
  await network.expose();
  return network;
}

test("keeps the weft.internal domain registered with systemd-resolved while a network is exposed to the host", () =>
  withFakeHost(async (world) => {
    const resolved = new FakeResolved();
    const { names: hostDns, clock, nextRun } = createHostDns(world, resolved);
    hostDns.keepRegistered();
    assert.deepEqual([await hostDns.findings(), clock.sleeps], [[], []]);

    const network = await exposeBridge(world);
    assert.deepEqual(await hostDns.afterExposure(network.info()), []);
    await nextRun();
    const settings = [
      "default-route weft-dns no",
      "domain weft-dns ~weft.internal",
      "llmnr weft-dns no",
      "llmnr weft-dns-peer no",
      "dnssec weft-dns no",
      "dnsovertls weft-dns no",
      "dns weft-dns 127.0.0.77:153",
    ];
    assert.deepEqual(resolved.settings.splice(0), settings);
    await nextRun();
    assert.deepEqual(resolved.settings.splice(0), settings);

    await network.unexpose();
    await nextRun();
    const pauses = clock.sleeps.length;
    await nextRun();
    assert.deepEqual([resolved.settings, clock.sleeps.length], [[], pauses]);

    await network.expose();
    hostDns.keepRegistered();
    await nextRun();
    assert.deepEqual(resolved.settings, settings, "the job restarts");
  }));

test("suggests a dnsmasq config when systemd-resolved is not running", () =>
  withFakeHost(async (world) => {
    const resolved = new FakeResolved();
    resolved.isUp = false;
    const { names: hostDns, nextRun } = createHostDns(world, resolved);
    const network = await exposeBridge(world);
    assert.match(
      String(await hostDns.afterExposure(network.info())),
      / server=\/weft\.internal\/127\.0\.0\.77#153$/,
    );
    const levels = async () => (await hostDns.findings()).map(({ Level }) => Level);
    assert.deepEqual(await levels(), ["problem"]);
    resolved.isUp = true;
    await nextRun();
    assert.deepEqual(await levels(), ["ok"]);
  }));

test("warns and retries when registering a DNS domain with systemd-resolved fails", () =>
  withFakeHost(async (world) => {
    const resolved = new FakeResolved();
    resolved.failure = new Error("access denied");
    const { names: hostDns, jobs, nextRun } = createHostDns(world, resolved);
    assert.match(
      String(await hostDns.afterExposure((await exposeBridge(world)).info())),
      /^access denied\. weft will retry/,
    );
    await nextRun();
    assert.deepEqual(
      jobs.failing().map(({ name }) => name),
      ["host DNS registration"],
    );
  }));

test("weft doctor suggests the systemd-resolved stub resolver when a DNS lookup on the host hangs", () =>
  withFakeHost(async (world) => {
    const { names: hostDns, nextRun } = createHostDns(world, new FakeResolved(), () => new Promise(() => {}));
    await exposeBridge(world);
    const findings = hostDns.findings();
    await nextRun();
    assert.match((await findings)[0]?.Advice ?? "", /stub-resolv\.conf/);
  }));

test("exposing an overlay network to the host warns that ingress policies may block host traffic", () =>
  withFakeHost(
    async (world) => {
      const { controller } = world;
      const { names: hostDns } = createHostDns(world, new FakeResolved());
      const settings = {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.88.0.0/24" }] },
      };
      const network = await controller.createNetwork("overlay", "app", settings);
      await network.expose();
      const warningsWith = async (fields: object) => {
        const policies = [Policy.parse({ name: "p", network: "app", select: {}, ...fields })];
        await controller.policies.set({ scope: "global", policies });
        return String(await hostDns.afterExposure(network.info()));
      };
      assert.match(await warningsWith({ ingress: [] }), /policies on network app .* \(10\.88\.0\.253\)$/);
      for (const fields of [
        { egress: [] },
        { ingress: [], mode: "audit" },
        { ingress: [], network: "other" },
      ])
        assert.equal(await warningsWith(fields), "");
    },
    { overlay: overlayFacts() },
  ));

test("host DNS registration fails while another process is using the resolver's port", (t) =>
  withFakeHost(async (world) => {
    const { names: hostDns, jobs, nextRun } = createHostDns(world, new FakeResolved());
    const network = await exposeBridge(world);
    t.mock.method(Object.getPrototypeOf(network), "ensureExposed", () => Promise.reject(new Error("taken")));
    hostDns.keepRegistered();
    await nextRun();
    assert.match(String(jobs.failing()[0]?.error), /taken/);
  }));
