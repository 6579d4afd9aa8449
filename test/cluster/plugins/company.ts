import type { ClusterNetworks } from "../../../src/cluster/index.ts";
import { type Id, parseInterfaceAddress, parsePrefix, WeftError } from "../../../src/core/index.ts";
import {
  type ClusterHost,
  type DriverCapabilities,
  type DriverNetwork,
  type DriverTables,
  NativeDriver,
} from "../../../src/drivers/index.ts";
import type { IpamDriver } from "../../../src/ipam/index.ts";
import { front, ServiceScene } from "../node/service-scene.ts";

/** A company's address management and network driver. All hosts' plugins share it. */
export class Company {
  /** Each call, as `HOST METHOD ARGUMENT`. */
  readonly calls: string[] = [];
  /** The names of the requests, by the pools and addresses that they have got. */
  readonly given = new Map<string, string | undefined>();
  readonly networks = new Map<Id, DriverNetwork["options"]>();
  /** Called when a method has done its work. It may throw, or hold the answer back. */
  beforeAnswer: (method: string) => unknown = () => {};
  onCreation: () => unknown = () => {};
  isForgetful = false;
  /** A part of its pools' ids. */
  run = 1;
  /** The last byte of the highest address that it gives. */
  lastHost = 250;
  /** The pools that it chooses from. */
  pools = Array.from({ length: 9 }, (_, at) => `10.77.${at + 1}.0/24`);
  poolData: Readonly<Record<string, string>> = {};
  /** The options of the last request for an address. */
  lastOptions: Readonly<Record<string, string>> = {};

  /** Returns a cluster whose hosts have the drivers `company`. */
  scene(hosts: number, managers = 1): Promise<ServiceScene> {
    return ServiceScene.create(hosts, managers, ({ name }) => ({
      drivers: [new CompanyDriver(this, name)],
      ipamDrivers: [this.#ipam(name)],
    }));
  }

  async answer<T>(host: string, method: string, argument: unknown, work: () => T): Promise<T> {
    this.calls.push(`${host} ${method} ${argument ?? ""}`.trim());
    const answer = work();
    await this.beforeAnswer(method);
    return answer;
  }

  #ipam(host: string): IpamDriver {
    const numbers = (first: number, last: number) =>
      Array.from({ length: last - first + 1 }, (_, at) => first + at);
    return {
      name: "company",
      capabilities: { requiresMacAddress: true, requiresRequestReplay: this.isForgetful },
      defaultAddressSpaces: { local: "here", global: "all" },
      requestPool: ({ pool, options }) =>
        this.answer(host, "requestPool", pool, () => {
          const given = this.#give(options, pool === undefined ? this.pools : [pool]);
          return { poolId: `${this.run} ${given}`, pool: parsePrefix(given), data: this.poolData };
        }),
      requestAddress: (poolId, { address, options }) =>
        this.answer(host, "requestAddress", address, () => {
          const [run, pool = ""] = poolId.split(" ");
          if (!this.given.has(pool) || Number(run) !== this.run)
            throw new WeftError("INVALID_DRIVER_RESPONSE", "there is no such pool");
          this.lastOptions = options;
          const choices = numbers(100, this.lastHost).map((n) => pool.replace("0/24", String(n)));
          return {
            address: parseInterfaceAddress(`${this.#give(options, address ? [address] : choices)}/24`),
            data: {},
          };
        }),
      releasePool: (poolId) =>
        this.answer(host, "releasePool", poolId.slice(2), () => void this.given.delete(poolId.slice(2))),
      releaseAddress: (_, address) =>
        this.answer(host, "releaseAddress", address, () => void this.given.delete(address)),
    };
  }

  #give({ "weft.request": request }: Readonly<Record<string, string>>, choices: readonly string[]): string {
    const [known] = [...this.given].find(([, other]) => request !== undefined && other === request) ?? [];
    const given = known ?? choices.find((one) => !this.given.has(one));
    if (given === undefined) throw new WeftError("INVALID_DRIVER_RESPONSE", "the company has none");
    this.given.set(given, request);
    return given;
  }
}

/** Each host with an endpoint has the entry `hosts/here`. The other hosts make a link of it. */
class CompanyDriver extends NativeDriver {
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
  readonly #company: Company;
  readonly #host: string;
  #hosts: readonly ClusterHost[] = [];

  constructor(company: Company, host: string) {
    super();
    this.#company = company;
    this.#host = host;
  }

  checkNetwork() {
    return { skipGateway: [] };
  }

  allocateNetwork({ id, name, options }: Omit<DriverNetwork, "answer">, others: readonly unknown[]) {
    return this.#company.answer(this.#host, "allocateNetwork", name, () => {
      this.#company.networks.set(id, options);
      return { number: options.number ?? String(others.length + 1) };
    });
  }

  freeNetwork(id: Id) {
    return this.#company.answer(
      this.#host,
      "freeNetwork",
      undefined,
      () => void this.#company.networks.delete(id),
    );
  }

  async discover(hosts: readonly ClusterHost[]) {
    this.#hosts = hosts;
  }

  override async createNetwork() {
    await this.#company.onCreation();
    return { hosts: this.#hosts.length };
  }

  planNetwork() {
    return [];
  }

  planEndpoint() {
    return [];
  }
}

/** Requests for an overlay network with the company's addresses, and for a network of its driver. */
export const withIpam = { ...front, name: "app", ipam: { driver: "company", options: { site: "a" } } };
export const withDriver = { ...front, name: "wide", driver: "company" };

export const unreachable = () => new WeftError("PLUGIN_UNREACHABLE", "the plugin has died");

/** Creates a network, lets all hosts get it, and returns its id. */
export async function create(
  scene: ServiceScene,
  request: Parameters<ClusterNetworks["create"]>[0],
  on = 1,
): Promise<Id> {
  const { id } = await scene.cluster.during(scene.host(on).node.networks.create(request));
  await scene.pass(0.3);
  return id;
}

/** Removes a network with all containers of the cluster, and lets the leader give everything back. */
export async function remove(scene: ServiceScene, id: Id, on = 1): Promise<void> {
  for (const { controller } of scene.cluster.hosts)
    for (const sandbox of controller.sandboxes()) await scene.cluster.during(sandbox.delete());
  await scene.cluster.during(scene.host(on).node.networks.remove(id));
  await scene.pass(0.3);
}
