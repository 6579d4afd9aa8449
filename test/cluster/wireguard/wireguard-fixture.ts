// In-memory WireGuard clusters. See `nat-traversal.full.test.ts` for real kernels and NATs.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Role } from "../../../src/cluster/certificates/index.ts";
import { formatPeerPath } from "../../../src/cluster/index.ts";
import type { AdvertiseOptions } from "../../../src/cluster/node/prepare-host.ts";
import { parseAddress, parsePrefix } from "../../../src/core/index.ts";
import { identityOf } from "../../../src/linux/kernel/index.ts";
import { MemoryCluster, MemoryHost } from "../simulation/memory-cluster.ts";
import type { MemoryNat } from "./memory-wireguard.ts";

/** A WireGuard cluster whose first manager has a public address. */
export class Fixture {
  readonly cluster = new MemoryCluster("wireguard", []);

  /** Adds a host, optionally behind the NAT that `nat` returns. */
  async add(
    nat?: (host: MemoryHost) => MemoryNat,
    { role = "worker", ...options }: AdvertiseOptions & { role?: Role } = {},
  ) {
    const { cluster } = this;
    const host = new MemoryHost(cluster, cluster.hosts.length + 1);
    if (nat !== undefined) cluster.wireguard.nats.set(host, nat(host));
    const [first] = cluster.hosts;
    cluster.hosts.push(host);
    await cluster.during(host.start());
    const wireguardSubnet = parsePrefix("198.19.0.0/16");
    const token = first?.node.manager.authority.joinToken(role);
    await cluster.during(
      first === undefined
        ? host.node.create({ pools: [], dataPort: 4789, gossipPort: 7946, wireguardSubnet, ...options })
        : host.node.join({
            token,
            manager: { host: first.address, port: 2377 },
            advertise: host.address,
            ...options,
          }),
    );
    await cluster.during(host.node.wireguard.untilConnected());
    return host;
  }

  /** Whether two nodes can reach each other's tunnel addresses. */
  connects(one: MemoryHost, other: MemoryHost): boolean {
    return !this.cluster.isCut(this.#addressOf(one), this.#addressOf(other));
  }

  /** Advances time until two nodes are connected (at most 60 s) and returns the elapsed seconds. */
  async secondsUntilConnected(one: MemoryHost, other: MemoryHost): Promise<number> {
    let seconds = 0;
    for (; seconds < 60 && !this.connects(one, other); seconds++) await this.cluster.time.run(1000);
    return seconds;
  }

  /** Advances time, periodically closing connections between hosts that have lost connectivity. */
  async pass(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 5) {
      await this.cluster.time.run(5000);
      this.cluster.breakConnections();
    }
  }

  async setRelay(relay: MemoryHost, isRelay = true): Promise<void> {
    const { manager } = this.cluster.hosts[0]?.node ?? assert.fail();
    await this.cluster.during(manager.updateNode(idOf(relay), { isRelay }));
    await this.cluster.time.run(100);
  }

  #addressOf(host: MemoryHost) {
    return parseAddress(`198.19.0.${this.cluster.hosts.indexOf(host) + 1}`);
  }
}

export function wgTest(
  name: string,
  work: (fixture: Fixture, cluster: MemoryCluster) => Promise<void>,
): void {
  test(name, async () => {
    const one = new Fixture();
    await work(one, one.cluster);
    for (const host of one.cluster.hosts) if (host.isUp) await host.kill();
  });
}

export const idOf = (host: MemoryHost) => host.node.records.joined.node;
/** Returns a host's path to each peer, keyed by hostname. */
export const pathsOf = (host: MemoryHost) =>
  Object.fromEntries(
    host.node.wireguard.statuses().map((status) => [status.node.hostname, formatPeerPath(status)]),
  );
/** Returns the identities of a host's WireGuard kernel objects. */
export const wgObjects = (host: MemoryHost) =>
  host.kernel
    .all()
    .map(({ object }) => identityOf(object))
    .filter((one) => /weft-wg|wireguard/.test(one));
