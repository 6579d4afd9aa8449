import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import { test } from "node:test";
import type { EndpointGossip } from "../../../src/cluster/endpoints/endpoint-gossip.ts";
import { type NodeNetwork, socketNetwork } from "../../../src/cluster/node/node-network.ts";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { removedManagerTable } from "../../../src/cluster/records/records.ts";
import { RpcConnection } from "../../../src/cluster/rpc/connection.ts";
import { Managers } from "../../../src/cluster/rpc/managers.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { writeLine } from "../../../src/cluster/rpc/stream.ts";
import { isWeftError, systemRandom, WeftError } from "../../../src/core/index.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";
import { MemorySocket } from "../simulation/memory-socket.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const [recorded, worker, forged] = ["192.0.2.1", "192.0.2.3", "192.0.2.99"];

/** A proxy between the node and the manager, and how the node learned the proxy's address. */
interface ManagerProxy {
  readonly at: string;
  /** The manager's address according to gossip. */
  readonly gossiped: string;
  readonly joinedAt: string;
  /** Whether host3 is a demoted manager. */
  readonly isDemoted?: boolean;
  /** Runs before the proxy forwards the first records. */
  readonly beforeRecords?: () => Promise<unknown>;
}

/**
 * Returns the address that a worker used for each kind of manager call, plus any errors other than
 * MANAGER_UNREACHABLE. For the first ten seconds the worker can reach only the proxy. After that, it can also
 * reach the manager directly.
 */
async function callsWith({
  at,
  gossiped,
  joinedAt,
  isDemoted,
  beforeRecords,
}: ManagerProxy): Promise<readonly string[]> {
  const fixture = await ServiceFixture.create();
  const { records } = fixture.host(2).node;
  await records.putMember({ ...records.joined, manager: { host: joinedAt, port: 2377 } });
  if (isDemoted)
    await records.apply({
      Complete: false,
      Records: { [removedManagerTable.keyPrefix + fixture.idOf(3)]: true },
    });
  const reachable = new Set([at]);
  const calls = new Set<string>();
  const life = new DaemonLife(fixture.cluster.time);
  const { clock } = life;
  const streamRecords = async (host: string, stream: Duplex) => {
    calls.add(`records at ${host}`);
    await writeLine(stream, { Complete: true, Records: {} });
    await clock.sleep(100);
    if (!stream.destroyed) calls.add(`changes at ${host}`);
  };
  const dial: NodeNetwork["dial"] = async ({ host }) => {
    if (!reachable.has(host)) throw new WeftError("MANAGER_UNREACHABLE", `cannot reach ${host}`);
    const [socket, accepted] = MemorySocket.pair(life, life);
    new RpcConnection(accepted, "manager", async ({ name }) => {
      if (name === managerRoutes.leave.name) calls.add(`request at ${host}`);
      if (name !== "records")
        return { kind: "result", value: { Protocol: protocolVersion, HasQuorum: true, Restored: 0 } };
      if (host === at) await beforeRecords?.();
      return { kind: "stream", serve: (stream) => void streamRecords(host, stream) };
    });
    return { socket, certificate: fixture.host(1).server?.certificate };
  };
  const network = { ...socketNetwork, dial };
  // This partial fake covers everything that `Managers` uses.
  const gossip = { isAlive: () => true, addressOf: () => gossiped } as unknown as EndpointGossip;
  const managers = new Managers({ records, network, clock, random: systemRandom, gossip: () => gossip });
  const eachSecond = async (work: () => Promise<unknown>) => {
    for (;;) {
      await work().catch(
        (error: unknown) => isWeftError(error, "MANAGER_UNREACHABLE") || calls.add(`${error}`),
      );
      await clock.sleep(1000);
    }
  };
  void eachSecond(async () => {
    for await (const _ of managers.records(new AbortController().signal));
  });
  void eachSecond(() => managers.check());
  void eachSecond(() => managers.call(managerRoutes.leave));
  await fixture.pass(10);
  reachable.add(recorded);
  await fixture.pass(10);
  return [...calls].sort();
}

const direct = ["changes", "records", "request"].map((what) => `${what} at ${recorded}`);
const byGossip: ManagerProxy = { at: forged, gossiped: forged, joinedAt: recorded };

for (const [what, proxy] of Object.entries({
  "an address known only from gossip": byGossip,
  "a worker's address": { at: worker, gossiped: recorded, joinedAt: recorded },
  "the join address of a demoted manager": {
    at: worker,
    gossiped: recorded,
    joinedAt: worker,
    isDemoted: true,
  },
}))
  test(`a node uses ${what} only to fetch the initial cluster state`, async () => {
    assert.deepEqual(await callsWith(proxy), [...direct, `records at ${proxy.at}`].sort());
  });

test("connects directly to the manager when a proxy stalls cluster state updates", async () => {
  const beforeRecords = () => new Promise(() => {});
  assert.deepEqual(await callsWith({ ...byGossip, beforeRecords }), direct);
});

test("a removed node is told of its removal after the manager's address changes", async () => {
  const removed = new WeftError("NODE_REMOVED", "it was removed");
  const calls = await callsWith({ ...byGossip, beforeRecords: () => Promise.reject(removed) });
  assert.deepEqual(calls, [`${removed}`, ...direct]);
});

test("a node keeps using the manager address it joined with, even if a worker claims that address", async () => {
  for (const at of [forged, worker])
    assert.deepEqual(
      await callsWith({ at, gossiped: recorded, joinedAt: at }),
      ["changes", "records", "request"].map((what) => `${what} at ${at}`),
    );
});
