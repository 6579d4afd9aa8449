import assert from "node:assert/strict";
import { test } from "node:test";
import { HostChecks } from "../../../src/diagnostics/index.ts";
import { sampleCapacity } from "../../api/fake-service.ts";
import { withFakeHost } from "../../network/cnm/world.ts";

/** Runs `work` with checks whose reads of the host and the kernel are counted. */
function withChecks(work) {
  return withFakeHost(async ({ controller, bare }) => {
    const host = { now: 0, failures: 0, drifts: [], reads: { facts: 0, drift: 0, probes: 0 } };
    const facts = new Proxy(bare.facts, {
      get:
        (target, name) =>
        (...args) => {
          host.reads.facts++;
          return target[name](...args);
        },
    });
    const overrides = {
      drift: async () => {
        host.reads.drift++;
        return host.drifts;
      },
      get repairs() {
        return { failures: host.failures };
      },
    };
    const none = async () => [];
    const checks = new HostChecks({
      controller: new Proxy(controller, {
        get: (target, name) =>
          overrides[name] ?? (typeof target[name] === "function" ? target[name].bind(target) : target[name]),
      }),
      node: { health: async (options) => void (options?.recheck === false || host.reads.probes++) },
      prober: { losses: () => [], probeNow: async () => host.reads.probes++ },
      registry: { all: () => [], failingRestarts: () => [] },
      jobs: { failing: () => [] },
      attempts: { failing: none },
      clock: { monotonic: () => host.now },
      capacity: async () => sampleCapacity,
      ...{ facts, dns: [], usedByOthers: () => [], names: none, engines: none, docker: none },
    });
    const problems = async () =>
      (await checks.known()).filter(({ Level }) => Level === "problem").map(({ Reason }) => Reason);
    await work({ checks, host, problems });
  });
}

test("the list reads no kernel state and sends no probes", () =>
  withChecks(async ({ host, problems }) => {
    assert.deepEqual(await problems(), []);
    assert.deepEqual(host.reads, { facts: 0, drift: 0, probes: 0 });
  }));

test("lists drift from when self-repair fails until it is gone, and otherwise never seeks it", () =>
  withChecks(async ({ checks, host, problems }) => {
    const hasDrift = async () => {
      await checks.refresh();
      return (await problems()).includes("drift/detected");
    };
    host.drifts = [{ drift: "missing" }];
    assert.equal(await hasDrift(), false);
    host.failures++;
    assert.equal(await hasDrift(), true);
    host.drifts = [];
    assert.deepEqual(
      [await hasDrift(), await hasDrift(), host.reads.drift, host.reads.probes],
      [false, false, 2, 0],
    );
  }));

test("the list shows what doctor found last", () =>
  withChecks(async ({ checks, host, problems }) => {
    host.drifts = [{ drift: "missing" }];
    await checks.doctor();
    assert.ok((await problems()).includes("drift/detected"));
    host.drifts = [];
    await checks.doctor();
    assert.ok(!(await problems()).includes("drift/detected"));
  }));
