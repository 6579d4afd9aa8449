import type { NetworkCreateInput } from "../../../src/api/index.ts";
import { parseAddress, parseInterfaceAddress } from "../../../src/core/index.ts";
import { type EngineFixture, engineTest } from "../engine-fixture.ts";

/** The parameters that Docker sends when it connects a container to a network. */
export interface ConnectOptions {
  /** The base name of the namespace path. Default: `a1`. */
  readonly key?: string;
  readonly network?: string;
  readonly mac?: string;
  readonly driverOptions?: Readonly<Record<string, string>>;
  readonly published?: readonly object[];
  readonly exposed?: readonly object[];
  /** Default: all of the network's address families. */
  readonly families?: readonly (4 | 6)[];
}

/** A daemon with a Docker Engine registered and a dual-stack network named `app`. */
export class DockerFixture {
  readonly host: EngineFixture;
  #lastEndpoint = 0;

  constructor(host: EngineFixture) {
    this.host = host;
  }

  /** Creates a weft network and waits until it is synced to Docker. */
  async createNetwork(name: string, request: Partial<NetworkCreateInput> = {}): Promise<void> {
    await this.host.createNetwork(name, request);
    await this.host.engines.docker?.sync();
  }

  /** Returns the IPAM pool ID for one address family of a network. */
  async poolId(network: string, family: 4 | 6): Promise<unknown> {
    const { id, pools } = this.host.controller.network(network).info();
    const Pool = pools.find((pool) => pool.family === family)?.pool;
    return (
      await this.host.engine.plugin("IpamDriver.RequestPool", { Pool, Options: { "weft.network": id } })
    ).PoolID;
  }

  /** Replays the plugin calls that Docker makes to connect a container. */
  async connect({
    key = "a1",
    network = "app",
    mac = "",
    driverOptions,
    published,
    exposed,
    families,
  }: ConnectOptions = {}) {
    const { engine, controller } = this.host;
    const addresses: Record<number, string> = { 4: "", 6: "" };
    for (const family of families ??
      controller
        .network(network)
        .info()
        .pools.map((pool) => pool.family)) {
      const request = { PoolID: await this.poolId(network, family), Address: "", Options: null };
      addresses[family] = String((await engine.plugin("IpamDriver.RequestAddress", request)).Address);
    }
    const ids = { NetworkID: engine.idOf(network), EndpointID: String(++this.#lastEndpoint).padEnd(64, "e") };
    const Interface = { Address: addresses[4], AddressIPv6: addresses[6], MacAddress: mac };
    const created = await engine.plugin("NetworkDriver.CreateEndpoint", {
      ...ids,
      Interface,
      Options: driverOptions,
    });
    const Options = {
      "com.docker.network.portmap": published,
      "com.docker.network.endpoint.exposedports": exposed,
    };
    const joined = await engine
      .plugin("NetworkDriver.Join", { ...ids, SandboxKey: sandboxKey(key), Options })
      .catch(async (error) => {
        await engine.plugin("NetworkDriver.DeleteEndpoint", ids);
        throw error;
      });
    return { ids, created, joined, addresses: Object.values(addresses).filter((address) => address !== "") };
  }

  /** Simulates Docker creating a container's namespace, with an `eth0` if `addresses` are given. */
  setUp(key: string, addresses: readonly string[] = []): void {
    const { facts, containers } = this.host;
    const path = sandboxKey(key);
    const links = [
      { name: "eth0", addresses: addresses.map((one) => parseAddress(one.replace(/\/.*/, ""))) },
    ];
    facts.linksInSandboxes.set(path, addresses.length === 0 ? [] : links);
    const sandbox = this.host.controller.sandboxes().find((one) => one.info().externalNetns === path);
    const netns = sandbox?.info().externalIdentity === undefined ? path : sandbox.key;
    const link = { kind: "link", netns, name: "eth0", spec: { type: "adopted" } } as const;
    containers.world.fakeKernel.addForeign([
      { kind: "netns", netns: path },
      ...(addresses.length === 0 ? [] : [link, { kind: "up", netns, link: "eth0" } as const]),
      ...addresses.map(
        (address) =>
          ({ kind: "address", netns, link: "eth0", address: parseInterfaceAddress(address) }) as const,
      ),
    ]);
  }
}

export const sandboxKey = (key: string) => `/var/run/docker/netns/${key}`;

/** Registers a test that runs with a fake Docker Engine added to the daemon. */
export function dockerTest(
  name: string,
  use: (docker: DockerFixture, host: EngineFixture) => Promise<void>,
): void {
  engineTest(name, async (host) => {
    await host.createNetwork("app", {
      EnableIPv6: true,
      IPAM: { Config: [{ Subnet: "10.66.0.0/24" }, { Subnet: "fd66::/64" }] },
    });
    await host.engines.addEngine({ Name: "docker", Socket: host.socket });
    // Wait for the last request of weft's initial sync with Docker.
    await host.until(() => host.engine.requests.includes(`GET /networks/${host.engine.idOf("app")}`));
    await use(new DockerFixture(host), host);
  });
}
