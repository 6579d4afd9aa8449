import { z } from "zod";
import { type HostService, NetworkCreate } from "../../api/index.ts";
import type { Controller, Network, OwnRecords } from "../../cnm/index.ts";
import { addressPart, KeyedLock, messageOf, type Prefix, parsePrefix, WeftError } from "../../core/index.ts";
import type { EngineApi } from "./engine-api.ts";
import type { NetworkRequest, PoolRequest } from "./messages.ts";

/** The driver option, the IPAM option and the label with the id of weft's network. */
export const networkOption = "weft.network";
/** The driver option that chooses another driver of weft than bridge. */
const driverOption = "driver";
/** The name under which Docker knows weft. */
export const driverName = "weft";

/** A network of Docker's as weft knows it. */
type NetworkRecord =
  /** The id of weft's network. */
  | { readonly network: string; readonly createdByDocker?: true }
  /** A request without the network's name, which Docker tells later. */
  | { readonly request: Omit<NetworkCreate, "Name"> };

const EngineNetwork = z.object({
  Name: z.string(),
  Id: z.string(),
  Labels: z.record(z.string(), z.string()).nullish(),
});
const Containers = z.array(
  z.object({
    Id: z.string(),
    State: z.string(),
    NetworkSettings: z.object({
      Networks: z.record(z.string(), z.object({ NetworkID: z.string().default("") })).nullish(),
    }),
  }),
);
/** What the user has chosen for a container on each of its networks. weft only hands it back to Docker. */
const Choices = z.object({
  NetworkSettings: z.object({
    Networks: z.record(
      z.string(),
      z
        .object({
          Aliases: z.unknown(),
          IPAMConfig: z.unknown(),
          Links: z.unknown(),
          DriverOpts: z.unknown(),
        })
        .partial(),
    ),
  }),
});

/** The parts of the daemon that {@link DockerNetworks} uses. */
export interface DockerNetworksInit {
  readonly controller: Controller;
  readonly service: Pick<HostService, "networks">;
  readonly records: OwnRecords;
  readonly api: EngineApi;
}

/** Keeps the networks of a Docker Engine and those of weft the same. Each Engine has ids of its own for them. */
export class DockerNetworks {
  readonly #init: DockerNetworksInit;
  readonly #lock = new KeyedLock();

  constructor(init: DockerNetworksInit) {
    this.#init = init;
  }

  /**
   * Returns a subnet for a network that Docker creates. A network that a user creates by Docker gets its subnet from a dry run,
   * because Docker asks for the subnet before it says anything else about the network.
   */
  async requestPool({ Pool, SubPool, Options, V6 }: PoolRequest) {
    const id = Options[networkOption];
    const pool = typeof id === "string" ? parsePrefix(Pool) : await this.#freeSubnet(Pool, V6);
    return { PoolID: [typeof id === "string" ? id : "new", pool, SubPool].join(" "), Pool: pool, Data: {} };
  }

  async #freeSubnet(subnet: string, isIpv6: boolean): Promise<Prefix> {
    const twin = await this.#init.controller.twin();
    try {
      const network = await twin.controller.createNetwork("bridge", "wanted", {
        ipv4: !isIpv6,
        ipv6: isIpv6,
        ipam: { subnets: subnet === "" ? [] : [{ subnet }] },
      });
      const [pool] = network.info().pools;
      if (pool === undefined) throw new WeftError("POOLS_EXHAUSTED", "no subnet is free");
      return pool.pool;
    } finally {
      await twin.close();
    }
  }

  /** Records a network that Docker creates. Throws the errors of a dry run. */
  async create({ NetworkID, Options, IPv4Data, IPv6Data }: NetworkRequest): Promise<void> {
    const generic = z.record(z.string(), z.string()).parse(Options["com.docker.network.generic"] ?? {});
    const { [networkOption]: network, [driverOption]: driver = "bridge", ...options } = generic;
    if (network !== undefined) return this.#put(NetworkID, { network });
    const { Name: _, ...request } = NetworkCreate.parse({
      Name: "",
      Driver: driver,
      EnableIPv6: IPv6Data.length > 0,
      Internal: Options["com.docker.network.internal"] === true,
      Options: options,
      IPAM: {
        Config: [...IPv4Data, ...IPv6Data].map(({ Pool, Gateway }) => ({
          Subnet: Pool,
          // Each host has another address in an overlay network.
          ...(Gateway !== "" && driver !== "overlay" && { Gateway: Gateway.replace(/\/.*/, "") }),
        })),
      },
    });
    await this.#put(NetworkID, { request });
  }

  /** Returns weft's network for one of Docker's. Creates it when Docker has told its name. Throws ENGINE. */
  network(id: string): Promise<Network> {
    return this.#lock.run(id, async () => {
      const { controller, service, api } = this.#init;
      const record = this.#record(id);
      if (record === undefined)
        throw new WeftError(
          "NETWORK_NOT_FOUND",
          `weft does not know Docker's network ${id}: remove and create it`,
        );
      if ("network" in record) return controller.network(record.network);
      const { Name } = await api.get(`/networks/${id}`, EngineNetwork);
      const created = await service.networks.createNetwork({ ...record.request, Name });
      await this.#put(id, { network: created.Id, createdByDocker: true });
      return controller.network(created.Id);
    });
  }

  /** Returns the network with a subnet that {@link requestPool} returned. */
  async networkOfPool(pool: string): Promise<Network> {
    const [id = "", subnet = ""] = pool.split(" ");
    if (id !== "new") return this.#init.controller.network(id);
    for (const { key, value } of this.#init.records.range("network/")) {
      const record = value as NetworkRecord; // #put() wrote it
      const subnets =
        "request" in record
          ? (record.request.IPAM?.Config ?? []).map(({ Subnet }) => Subnet)
          : this.#subnetsOf(record.network);
      if (subnets.includes(subnet)) return this.network(key.slice("network/".length));
    }
    throw new WeftError("NETWORK_NOT_FOUND", `no network of Docker has the subnet ${subnet}`);
  }

  #subnetsOf(id: string): readonly string[] {
    const network = this.#init.controller.networks().find((one) => one.id === id);
    return network?.info().pools.map(({ pool }) => pool) ?? [];
  }

  /** Removes weft's network too if it was created by Docker. Never fails: Docker has already forgotten the network. */
  async remove(id: string): Promise<void> {
    await this.#lock.run(id, async () => {
      const record = this.#record(id);
      await this.#init.records.transact((transaction) => transaction.delete(`network/${id}`));
      if (record !== undefined && "network" in record && record.createdByDocker === true)
        await this.#init.service.networks.removeNetwork(record.network);
    });
  }

  /** Makes the Engine's list of networks match weft's. Throws ENGINE. */
  async sync(): Promise<void> {
    const { controller, api, records } = this.#init;
    const known = await this.#inDocker();
    const own = new Set<string>();
    for (const { value } of records.range("network/")) {
      const record = value as NetworkRecord; // #put() wrote it
      if ("network" in record && record.createdByDocker === true) own.add(record.network);
    }
    const networks = controller.networks().filter((network) => {
      const { predefined, configOnly } = network.info();
      return predefined !== true && !configOnly && !own.has(network.id);
    });
    for (const { Id, Labels } of known) {
      const id = Labels?.[networkOption];
      if (id !== undefined && !networks.some((network) => network.id === id))
        await api.delete(`/networks/${Id}`).catch(() => {}); // a container uses it, and cannot start any more
    }
    const missing = networks.filter(({ id }) => !known.some(({ Labels }) => Labels?.[networkOption] === id));
    // Docker refuses some networks, for example when the name is taken. It still gets the others.
    const refusals: string[] = [];
    for (const network of missing)
      await this.#createInDocker(network).catch((error: unknown) =>
        refusals.push(`network ${network.name}: ${messageOf(error)}`),
      );
    if (refusals.length > 0) throw new WeftError("ENGINE", refusals.join("; "));
  }

  /** Removes all networks of this driver from the Engine. Throws ENGINE. */
  async removeAll(): Promise<void> {
    for (const { Id } of await this.#inDocker()) await this.#init.api.delete(`/networks/${Id}`);
  }

  #inDocker() {
    const filters = encodeURIComponent(JSON.stringify({ driver: [driverName] }));
    return this.#init.api.get(`/networks?filters=${filters}`, z.array(EngineNetwork));
  }

  async #createInDocker(network: Network): Promise<void> {
    const { api } = this.#init;
    const { name, id, internal, pools } = network.info();
    const marks = { [networkOption]: id };
    await api.post("/networks/create", {
      Name: name,
      CheckDuplicate: true,
      Driver: driverName,
      Internal: internal,
      EnableIPv6: pools.some(({ pool }) => pool.includes(":")),
      Options: marks,
      Labels: marks,
      IPAM: {
        Driver: driverName,
        Options: marks,
        Config: pools.map(({ pool, gateway }) => ({
          Subnet: pool,
          ...(gateway !== undefined && { Gateway: addressPart(gateway) }),
        })),
      },
    });
    await this.#reconnectStopped(name);
  }

  /** `docker network prune` also removes networks of stopped containers, and these would not start any more. */
  async #reconnectStopped(name: string): Promise<void> {
    const { api } = this.#init;
    const containers = await api.get("/containers/json?all=1", Containers);
    const now = await api.get(`/networks/${encodeURIComponent(name)}`, EngineNetwork);
    for (const { Id, State, NetworkSettings } of containers) {
      const former = NetworkSettings.Networks?.[name];
      if (State === "running" || former === undefined) continue;
      if (["", now.Id].includes(former.NetworkID)) continue; // a container that never ran knows the network by its name
      const { Networks } = (await api.get(`/containers/${Id}/json`, Choices)).NetworkSettings;
      await api.post(`/networks/${now.Id}/disconnect`, { Container: Id, Force: true }).catch(() => {}); // it is gone
      await api.post(`/networks/${now.Id}/connect`, { Container: Id, EndpointConfig: Networks[name] });
    }
  }

  #record(id: string): NetworkRecord | undefined {
    return this.#init.records.get(`network/${id}`) as NetworkRecord | undefined; // #put() wrote it
  }

  async #put(id: string, record: NetworkRecord): Promise<void> {
    await this.#init.records.transact((transaction) => transaction.put(`network/${id}`, record));
  }
}
