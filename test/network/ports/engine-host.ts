import { setImmediate as turn } from "node:timers/promises";
import { DescriptorLedger, newLedgerMemory } from "../../../src/network/ports/descriptor-ledger.ts";
import { type ProxyLimits, proxyLimits } from "../../../src/network/ports/proxy-context.ts";
import { ProxyEngine } from "../../../src/network/ports/proxy-engine.ts";
import { type ProxiedHost, withProxiedHost } from "./proxied-host.ts";

/** How long until() waits for a condition before it fails the test. */
const timeoutMs = 60_000;

/** A proxy engine that runs on the test's thread with a fake clock. */
export interface EngineHost extends ProxiedHost {
  readonly engine: ProxyEngine;
  /** Advances the clock by `ms`, polls the engine's sockets once, and returns the event count. */
  pass(ms: number): number;
  /** Runs the engine until the condition is true. */
  until(what: string, condition: () => boolean): Promise<void>;
}

/** Runs `work` with an engine in the host's network namespace, then closes the engine. */
export async function withEngine(
  limits: Partial<ProxyLimits>,
  work: (fixture: EngineHost) => Promise<void>,
): Promise<void> {
  await withProxiedHost(async (fixture) => {
    let now = 1_000_000;
    const engine = new ProxyEngine({
      descriptors: new DescriptorLedger(newLedgerMemory()),
      limits: { ...proxyLimits(20_000), ...limits },
      now: () => now,
    });
    const step = () => fixture.host.run(() => engine.step(0));
    const until = async (what: string, condition: () => boolean) => {
      for (const deadline = Date.now() + timeoutMs; !condition(); await turn()) {
        if (Date.now() > deadline)
          throw new Error(`not so after ${timeoutMs} ms: ${what}: ${JSON.stringify(engine.stats())}`);
        step();
      }
    };
    const pass = (ms: number) => {
      now += ms;
      return step();
    };
    try {
      await work({ ...fixture, engine, pass, until });
    } finally {
      engine.close();
    }
  });
}
