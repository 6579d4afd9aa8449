import type { ClusterNetworks } from "../../../src/cluster/index.ts";
import { type Id, parseInterfaceAddress, parsePrefix, WeftError } from "../../../src/core/index.ts";
import {
  type ClusterHost,
  type DriverCapabilities,
  type DriverNetwork,
  type DriverTables,
  NativeDriver,
} from "../../../src/network/drivers/index.ts";
import type { IpamDriver } from "../../../src/network/ipam/index.ts";
import { front, ServiceFixture } from "../simulation/service-fixture.ts";

/** A fake third-party IPAM and network driver, with state shared across all hosts. */
export class FakePlugin {
  /** The call log, as `HOST METHOD ARGUMENT`. */
  readonly calls: string[] = [];
  /** Maps each allocated pool or address to its request ID. */
  readonly allocated = new Map<string, string | undefined>();
  readonly networks = new Map<Id, DriverNetwork["options"]>();
  /** Called after a method takes effect. May throw or delay the response. */
  beforeReply: (method: string) => unknown = () => {};
  onCreation: () => unknown = () => {};
  needsReplay = false;
  /** Included in pool IDs. Increment it to simulate a plugin restart. */
  run = 1;
  /** The last octet of the highest allocatable address. */
  lastHost = 250;
  /** The pools available for automatic allocation. */
  pools = Array.from({ length: 9 }, (_, at) => `10.77.${at + 1}.0/24`);
  poolData: Readonly<Record<string, string>> = {};
  /** The options of the most recent address request. */
  lastOptions: Readonly<Record<string, string>> = {};

  /** Creates a cluster with this plugin's drivers installed on every host. */
  fixture(hosts: number, managers = 1): Promise<ServiceFixture> {
    return ServiceFixture.create(hosts, managers, ({ name }) => ({
      drivers: [new FakeDriver(this, name)],
      ipamDrivers: [this.#ipam(name)],
    }));
  }

  async respond<T>(host: string, method: string, argument: unknown, work: () => T): Promise<T> {
    this.calls.push(`${host} ${method} ${argument ?? ""}`.trim());
    const result = work();
    await this.beforeReply(method);
    return result;
  }

  #ipam(host: string): IpamDriver {
    const numbers = (first: number, last: number) =>
      Array.from({ length: last - first + 1 }, (_, at) => first + at);
    return {
      name: "company",
      capabilities: { requiresMacAddress: true, requiresRequestReplay: this.needsReplay },
      defaultAddressSpaces: { local: "here", global: "all" },
      requestPool: ({ pool, options }) =>
        this.respond(host, "requestPool", pool, () => {
          const given = this.#allocate(options, pool === undefined ? this.pools : [pool]);
          return { poolId: `${this.run} ${given}`, pool: parsePrefix(given), data: this.poolData };
        }),
      requestAddress: (poolId, { address, options }) =>
        this.respond(host, "requestAddress", address, () => {
          const [run, pool = ""] = poolId.split(" ");
          if (!this.allocated.has(pool) || Number(run) !== this.run)
            throw new WeftError("INVALID_DRIVER_RESPONSE", "there is no such pool");
          this.lastOptions = options;
          const choices = numbers(100, this.lastHost).map((n) => pool.replace("0/24", String(n)));
          return {
            address: parseInterfaceAddress(`${this.#allocate(options, address ? [address] : choices)}/24`),
            data: {},
          };
        }),
      releasePool: (poolId) =>
        this.respond(host, "releasePool", poolId.slice(2), () => void this.allocated.delete(poolId.slice(2))),
      releaseAddress: (_, address) =>
        this.respond(host, "releaseAddress", address, () => void this.allocated.delete(address)),
    };
  }

  #allocate(
    { "weft.request": request }: Readonly<Record<string, string>>,
    choices: readonly string[],
  ): string {
    const [known] = [...this.allocated].find(([, other]) => request !== undefined && other === request) ?? [];
    const given = known ?? choices.find((one) => !this.allocated.has(one));
    if (given === undefined) throw new WeftError("INVALID_DRIVER_RESPONSE", "the company has none");
    this.allocated.set(given, request);
    return given;
  }
}

/** A network driver that creates one link for each other host with an endpoint on the network. */
class FakeDriver extends NativeDriver {
  readonly name = "company";
  readonly capabilities: DriverCapabilities = {
    scope: "global",
    needsAddresses: true,
    single: false,
    names: true,
    hostNetns: false,
    imperative: false,
  };
  readonly tables: DriverTables = {
    entriesOf: (_, { name }) => [
      { table: "hosts", key: "here", value: name === "too-long" ? "x".repeat(2049) : this.#host },
    ],
    planEntry: (_, { value }, host) => [
      { object: { kind: "link", netns: "host", name: `to-${value}`, spec: { type: "bridge" }, alias: host } },
    ],
  };
  readonly #plugin: FakePlugin;
  readonly #host: string;
  #hosts: readonly ClusterHost[] = [];

  constructor(plugin: FakePlugin, host: string) {
    super();
    this.#plugin = plugin;
    this.#host = host;
  }

  checkNetwork() {
    return { skipGateway: [] };
  }

  allocateNetwork({ id, name, options }: Omit<DriverNetwork, "answer">, others: readonly unknown[]) {
    return this.#plugin.respond(this.#host, "allocateNetwork", name, () => {
      this.#plugin.networks.set(id, options);
      return { number: options.number ?? String(others.length + 1) };
    });
  }

  freeNetwork(id: Id) {
    return this.#plugin.respond(
      this.#host,
      "freeNetwork",
      undefined,
      () => void this.#plugin.networks.delete(id),
    );
  }

  async discover(hosts: readonly ClusterHost[]) {
    this.#hosts = hosts;
  }

  override async createNetwork() {
    await this.#plugin.onCreation();
    return { hosts: this.#hosts.length };
  }

  planNetwork() {
    return [];
  }

  planEndpoint() {
    return [];
  }
}

/** Network requests: an overlay using the fake IPAM, and a network using the fake driver. */
export const withIpam = { ...front, name: "app", ipam: { driver: "company", options: { site: "a" } } };
export const withDriver = { ...front, name: "wide", driver: "company" };

export const unreachable = () => new WeftError("PLUGIN_UNREACHABLE", "the plugin has died");

/** Creates a network, waits for it to reach all hosts, and returns its ID. */
export async function create(
  fixture: ServiceFixture,
  request: Parameters<ClusterNetworks["create"]>[0],
  on = 1,
): Promise<Id> {
  const { id } = await fixture.cluster.during(fixture.host(on).node.networks.create(request));
  await fixture.pass(0.3);
  return id;
}

/** Removes all containers and the network, then lets the leader release its resources. */
export async function remove(fixture: ServiceFixture, id: Id, on = 1): Promise<void> {
  for (const { controller } of fixture.cluster.hosts)
    for (const sandbox of controller.sandboxes()) await fixture.cluster.during(sandbox.delete());
  await fixture.cluster.during(fixture.host(on).node.networks.remove(id));
  await fixture.pass(0.3);
}
