import assert from "node:assert/strict";
import { type CertificateAuthority, joinIdentity } from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import type { ManagerServer } from "../../../src/cluster/manager/serve-manager.ts";
import { type ManagerServerOptions, serveManager } from "../../../src/cluster/manager/serve-manager.ts";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { clusterIn } from "../../../src/cluster/records/cluster-records.ts";
import type { Admission, ManagerAddress } from "../../../src/cluster/records/member-record.ts";
import { RpcConnection, type RpcRequest } from "../../../src/cluster/rpc/connection.ts";
import { dialManager } from "../../../src/cluster/rpc/dial.ts";
import { joinCluster, ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { type Clock, type Id, newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { newNode } from "../certificates/cluster-fixture.ts";

export const clientDeps = { dial: dialManager, clock: systemClock };

/** Keeps rate limits from refilling. */
export const frozenClock: Clock = { ...systemClock, monotonic: () => 0 };

/** A manager and its running server. */
export interface TestManager {
  readonly manager: Manager;
  readonly store: MemoryStore;
  readonly ca: CertificateAuthority;
  readonly server: ManagerServer;
  readonly address: ManagerAddress;
  /** Server log messages. */
  readonly log: string[];
  /** Replaces the manager with a new one that uses the same store and a different port. */
  restart(): Promise<TestManager>;
}

export const front = { name: "front", ipv6: false, internal: false, subnets: [], options: {}, labels: {} };

export const nodeInfo = (number: number) => ({
  Hostname: `host${number}`,
  Version: "1",
  Address: `192.0.2.${number}`,
  DataAddress: `192.0.2.${number}`,
  Mtu: 1500,
  HasEtcd: false,
  Subnets: ["192.0.2.0/24"],
});

/** Runs `work` against a new cluster's manager, listening in `netns`, then closes the server. */
export async function withManager(
  work: (manager: TestManager) => Promise<void>,
  { clock = systemClock, ...options }: Partial<ManagerServerOptions & { clock: Clock }> = {},
  netns?: Pick<TestNetns, "run">,
): Promise<void> {
  const store = new MemoryStore();
  await new Manager(store, clock, systemRandom, [serviceFeature]).create({
    pools: [],
    dataPort: 4789,
    gossipPort: 7946,
  });
  const { cas } = clusterIn(store);
  const [ca] = cas.keys;
  const servers: ManagerServer[] = [];
  const start = async (): Promise<TestManager> => {
    const manager = new Manager(store, clock, systemRandom, [serviceFeature]);
    const log: string[] = [];
    const write = (_fields: object, message: string) => void log.push(message);
    const all: ManagerServerOptions = {
      manager,
      credentials: await newNode(ca, "manager"),
      host: "127.0.0.1",
      port: 0,
      quorum: () => new AbortController().signal,
      leader: () => undefined,
      log: { warn: write, error: write },
      ...options,
    };
    const server = await (netns === undefined ? serveManager(all) : netns.run(() => serveManager(all)));
    for (const previous of servers.splice(0)) previous.close();
    servers.push(server);
    return {
      manager,
      store,
      ca,
      server,
      address: { host: "127.0.0.1", port: server.port },
      log,
      restart: start,
    };
  };
  try {
    await work(await start());
  } finally {
    for (const server of servers) server.close();
  }
}

/** Joins a worker to the cluster and returns its membership and client. */
export async function join({ manager, address }: TestManager, number: number) {
  const membership = await joinCluster(
    clientDeps,
    address,
    manager.authority.joinToken("worker"),
    nodeInfo(number),
  );
  return { ...membership, client: clientFor(address, membership) };
}

export function clientFor(
  address: ManagerAddress,
  member: Admission,
  isRemoved = (_id: Id) => false,
): ManagerClient {
  return new ManagerClient({ ...clientDeps, address, member, isRemoved, heartbeatTimeout: 8000 });
}

/** Connects as a node or, without `member`, as a joining host. */
export async function rawConnection(
  { manager, address }: TestManager,
  member?: Admission,
): Promise<RpcConnection> {
  const { socket } = await dialManager({
    ...address,
    ...(member && { credentials: member.credentials }),
    identity: member?.node ?? joinIdentity,
    psk: manager.authority.psk(member?.node),
    ackTimeoutMs: 10_000,
  });
  return new RpcConnection(socket, "node", () => assert.fail());
}

/** Sends an arbitrary request over a new {@link rawConnection}. */
export async function rawCall(
  server: TestManager,
  member: Admission | undefined,
  request: RpcRequest,
): Promise<unknown> {
  const connection = await rawConnection(server, member);
  return connection
    .call({ protocol: protocolVersion, ...request }, connection.closed)
    .finally(() => connection.destroy());
}

/** A heartbeat from a healthy node. */
export const heartbeat = {
  Run: newId(systemRandom),
  Protocol: protocolVersion,
  KeysRevision: 0,
  CasRevision: 0,
  Released: [],
  NotReadyReason: "",
};
