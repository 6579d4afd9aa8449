import assert from "node:assert/strict";
import { isWeftError } from "../../../src/core/index.ts";
import type { PortProxies, PortProxy } from "../../../src/network/ports/index.ts";

/** Checks a {@link PortProxies} implementation and closes it. `samples` must hold three valid proxies. */
export async function checkPortProxies(proxies: PortProxies, samples: readonly PortProxy[]): Promise<void> {
  const [a, b, c] = samples;
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  const served = async () => (await proxies.stats()).ports;
  const conflict = (error: unknown) =>
    isWeftError(error, "OBJECT_CONFLICT") &&
    /port proxy .* is already running\. Stop it first/.test(error.message);
  await proxies.serve([]);
  await proxies.serve([a, b]);
  assert.equal(await served(), 2);
  await assert.rejects(proxies.serve([c, a]), conflict);
  await assert.rejects(proxies.serve([c, c]), conflict);
  assert.equal(await served(), 2, "a failed serve call starts no proxies");
  await proxies.stop([a.id, "none"]);
  await proxies.stop([a.id]);
  assert.equal(await served(), 1);
  const stopped = proxies.stop([b.id]);
  await proxies.serve([a, b, c]);
  await stopped;
  assert.equal(await served(), 3);
  await Promise.all([proxies.close(), proxies.close()]);
  for (const call of [() => proxies.serve([a]), () => proxies.stop([a.id]), () => proxies.stats()])
    await assert.rejects(call(), { code: "CONTROLLER_CLOSED" });
}
