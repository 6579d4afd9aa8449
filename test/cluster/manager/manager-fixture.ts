import type { TlsServer } from "../../../src/api/index.ts";
import type { CertificateAuthority } from "../../../src/cluster/certificates/index.ts";
import { Manager } from "../../../src/cluster/manager/manager.ts";
import { type ManagerServerOptions, serveManager } from "../../../src/cluster/manager/serve-manager.ts";
import { clusterIn } from "../../../src/cluster/records/cluster-records.ts";
import type { ManagerAddress } from "../../../src/cluster/records/member-record.ts";
import { joinCluster, ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { type Id, newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { serviceFeature } from "../../../src/services/index.ts";
import type { TestNetns } from "../../support/netns-fixture.ts";
import { newNode } from "../certificates/cluster-fixture.ts";

/** A manager and its running server. */
export interface TestManager {
  readonly manager: Manager;
  readonly store: MemoryStore;
  readonly ca: CertificateAuthority;
  readonly server: TlsServer;
  readonly address: ManagerAddress;
  /** Server log messages, excluding the request log. */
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
  options: Partial<ManagerServerOptions> = {},
  netns?: Pick<TestNetns, "run">,
): Promise<void> {
  const store = new MemoryStore();
  await new Manager(store, systemClock, systemRandom, [serviceFeature]).create({
    pools: [],
    dataPort: 4789,
    gossipPort: 7946,
  });
  const { cas } = clusterIn(store);
  const [ca] = cas.keys;
  const servers: TlsServer[] = [];
  const start = async (): Promise<TestManager> => {
    const manager = new Manager(store, systemClock, systemRandom, [serviceFeature]);
    const log: string[] = [];
    const write = (_fields: object, message: string) => void log.push(message);
    const all: ManagerServerOptions = {
      manager,
      credentials: await newNode(ca, "manager"),
      host: "127.0.0.1",
      port: 0,
      log: { debug: () => {}, warn: write, error: write },
      ...options,
    };
    const server = await (netns === undefined ? serveManager(all) : netns.run(() => serveManager(all)));
    await Promise.all(servers.splice(0).map((previous) => previous.close(0)));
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
    for (const server of servers) await server.close(0);
  }
}

/** Joins a worker to the cluster and returns its membership and client. */
export async function join({ manager, address }: TestManager, number: number) {
  const membership = await joinCluster(address, manager.authority.joinToken("worker"), nodeInfo(number));
  return { ...membership, client: new ManagerClient(address, membership.credentials, isRemoved) };
}

export const isRemoved = (_id: Id) => false;

/** A heartbeat from a healthy node. */
export const heartbeat = {
  Run: newId(systemRandom),
  KeysRevision: 0,
  CasRevision: 0,
  Released: [],
  NotReadyReason: "",
};
