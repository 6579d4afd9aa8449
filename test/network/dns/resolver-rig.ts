import assert from "node:assert/strict";
import type { Id, WeftError } from "../../../src/core/index.ts";
import { parseAddress, parseIpv4 } from "../../../src/core/index.ts";
import { openUdpAndTcp } from "../../../src/linux/kernel/index.ts";
import type { RestartingResolver } from "../../../src/network/dns/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { openFdCount } from "./bound-sockets.ts";
import { type QueryHandler, RealServer } from "./forward/real-server.ts";
import { aRecords, responseTo } from "./forward/upstream-samples.ts";
import { addresses, idOf } from "./samples.ts";
import { SandboxClient } from "./sandbox-client.ts";
import { startResolver } from "./start-resolver.ts";
import { measuredWorker } from "./worker-memory.ts";

const net = { id: idOf(1), name: "net" };

/** A host with three sandboxes and their resolvers. */
export interface ResolverRig {
  readonly service: RestartingResolver;
  readonly flushCache: () => Promise<void>;
  /** A well-behaved client. Every query it sends must be answered. */
  readonly calm: SandboxClient;
  /** The attackers' namespaces. */
  readonly red: TestNetns;
  readonly blue: TestNetns;
  readonly ids: Readonly<Record<"calm" | "red" | "blue", Id>>;
}

/** The address that the test's upstream DNS server returns for any name under `good.test`. */
export const goodAddress = "192.0.2.77";

/**
 * Runs `use` with a DNS service whose worker supports measureMemory. All three sandboxes resolve `web`,
 * `many` (300 addresses) and `huge` (6,000 addresses). Their shared upstream passes queries outside
 * `good.test` to `handler`. Fails if the service crashes, records an internal error or leaks a descriptor.
 */
export async function withResolvers(
  handler: QueryHandler,
  use: (rig: ResolverRig) => Promise<void>,
): Promise<void> {
  await withNetns(["host", "calm", "red", "blue"], async ({ host, calm, red, blue }) => {
    for (const netns of [host, calm, red, blue]) netns.exec("ip", "link", "set", "lo", "up");
    const before = openFdCount();
    const upstream = await RealServer.open(host, "127.0.0.53", (query, transport) =>
      query.includes(goodLabel) ? goodAnswer(query) : handler(query, transport),
    );
    const { service, flushCache } = startResolver(measuredWorker);
    const crashes: WeftError[] = [];
    service.events.subscribe(({ error }) => crashes.push(error));
    const ids = { calm: idOf(101), red: idOf(102), blue: idOf(103) };
    const client = new SandboxClient(calm);
    try {
      publishNames(service);
      for (const [id, netns] of [
        [ids.calm, calm],
        [ids.red, red],
        [ids.blue, blue],
      ] as const) {
        service.view(id, { networks: [net] });
        service.forward(id, { servers: [{ address: parseAddress("127.0.0.53"), netns: host.path }] });
        await service.serve(id, () => openUdpAndTcp(netns.path, parseIpv4("127.0.0.11"), 61_053));
      }
      await use({ service, flushCache, calm: client, red, blue, ids });
      assert.deepEqual(crashes, []);
      assert.equal((await service.stats()).counters.failures, 0, "messages that made the resolver throw");
    } finally {
      client.close();
      await service.close();
      await upstream.close();
    }
    assert.equal(openFdCount(), before);
  });
}

const goodLabel = Buffer.from("\x04good\x04test\0");

function goodAnswer(query: Buffer): Buffer {
  return responseTo(query, { answers: aRecords("x.good.test", 60, goodAddress) });
}

function publishNames(service: RestartingResolver): void {
  const tenDotOne = (count: number) =>
    addresses(...Array.from({ length: count }, (_, i) => `10.1.${i >> 8}.${i & 255}`));
  service.publish(net.id, idOf(11), { names: ["web"], addresses: addresses("10.0.0.1") });
  service.publish(net.id, idOf(12), { names: ["many"], addresses: tenDotOne(300) });
  service.publish(net.id, idOf(13), { names: ["huge"], addresses: tenDotOne(6000) });
}
