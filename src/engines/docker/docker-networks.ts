import { z } from "zod";
import { IpamConfig, NetworkCreate } from "../../api/index.ts";
import type { Controller, Network, OwnRecords } from "../../cnm/index.ts";
import { type Clock, isWeftError, KeyedLock, messageOf, WeftError } from "../../core/index.ts";
import { type HostNetworks, networkOptions } from "../../networks/index.ts";
import { recordOf, Table } from "../../store/index.ts";
import { type NetworkRequest, withoutLength } from "./messages.ts";

/** The driver option, the IPAM option and the label with the id of weft's network. */
export const networkOption = "weft.network";
/** The driver option that chooses another driver of weft than bridge. */
const driverOption = "driver";
/** How long a container waits until weft has created a network that Docker has just created, in ms, and how often it looks. */
const creationLimitMs = 10_000;
const creationLookMs = 10;

/** A network of Docker's as weft knows it. Only a network that the user has created by Docker has a `request`. */
const DockerNetworkRecord = recordOf({
  /** The id of weft's network. Absent until Docker has told the network's name. */
  network: z.string().optional(),
  request: NetworkCreate.optional(),
});
type DockerNetworkRecord = z.infer<typeof DockerNetworkRecord>;

/** The networks by Docker's ids. */
const networkTable = new Table("network", DockerNetworkRecord);

/** A network in Docker's API, as far as weft reads it. */
export const EngineNetwork = z.object({
  Name: z.string(),
  Id: z.string(),
  Driver: z.string(),
  Labels: z.record(z.string(), z.string()).nullish(),
  IPAM: z.object({
    Config: z.array(z.object(IpamConfig.pick({ Subnet: true, IPRange: true }).shape)).nullish(),
  }),
});
export type EngineNetwork = z.infer<typeof EngineNetwork>;

/** The parts of the daemon that {@link DockerNetworks} uses. */
export interface DockerNetworksInit {
  readonly controller: Pick<Controller, "network" | "twin">;
  readonly hostNetworks: Pick<HostNetworks, "createNetwork" | "removeNetwork">;
  readonly records: OwnRecords;
  readonly clock: Clock;
}

/** Knows which network of weft each of Docker's networks with the driver `weft` is. Docker has ids of its own for them. */
export class DockerNetworks {
  readonly #init: DockerNetworksInit;
  readonly #lock = new KeyedLock();
  /** Why weft could not create a network, by Docker's id. */
  readonly #failures = new Map<string, string>();

  constructor(init: DockerNetworksInit) {
    this.#init = init;
  }

  /** Records a network that Docker creates. Docker does not send its name, so weft only tries the rest. Throws the errors of that try. */
  async create(message: NetworkRequest): Promise<void> {
    const network = message.Options["com.docker.network.generic"][networkOption];
    if (network !== undefined) return this.#put(message.NetworkID, { network });
    const request = requestOf(message);
    // Only a manager can judge an overlay network.
    if (request.Driver !== "overlay") {
      const twin = await this.#init.controller.twin();
      await twin.controller
        .createNetwork(request.Driver, request.Name, networkOptions(request))
        .finally(() => twin.close());
    }
    // A crash of Docker may have cut an earlier creation with the same subnet short.
    for (const [id, earlier] of (request.IPAM?.Config ?? []).flatMap(({ Subnet }) =>
      this.#withSubnet(Subnet),
    ))
      if (earlier.network === undefined) await this.remove(id);
    await this.#put(message.NetworkID, { request });
  }

  /** Creates weft's network for one that the user has created by Docker, unless that is done. Throws the errors of the creation. */
  async complete({ Id, Name, Labels, IPAM }: EngineNetwork): Promise<void> {
    const { network, request } = this.#record(Id) ?? {};
    if (network !== undefined || request === undefined) return;
    // Docker tells a plugin no range either.
    const Config = request.IPAM?.Config?.map((pool) => {
      const { IPRange = "" } = IPAM.Config?.find(({ Subnet }) => Subnet === pool.Subnet) ?? {};
      return IPRange === "" ? pool : { ...pool, IPRange };
    });
    this.#failures.delete(Id);
    try {
      const created = await this.#init.hostNetworks.createNetwork({
        ...request,
        Name,
        Labels: Labels ?? {},
        IPAM: { Config },
      });
      await this.#put(Id, { network: created.Id, request });
    } catch (error) {
      this.#failures.set(Id, `weft cannot create Docker's network ${Name}: ${messageOf(error)}`);
      throw error;
    }
  }

  /** Returns weft's id of the network that Docker calls `id`, or undefined if weft has no such network. */
  weftId(id: string): string | undefined {
    return this.#record(id)?.network;
  }

  /** Returns weft's network for one of Docker's. Waits for {@link complete} if necessary. Throws NETWORK_NOT_FOUND. */
  async network(id: string): Promise<Network> {
    const { controller, clock } = this.#init;
    const end = clock.monotonic() + creationLimitMs;
    for (let record = this.#record(id); record !== undefined; record = this.#record(id)) {
      if (record.network !== undefined) return controller.network(record.network);
      const failure = this.#failures.get(id);
      if (failure !== undefined) throw new WeftError("NETWORK_NOT_FOUND", failure);
      if (clock.monotonic() >= end) break;
      await clock.sleep(creationLookMs);
    }
    throw new WeftError(
      "NETWORK_NOT_FOUND",
      `weft does not know Docker's network ${id}: remove it, and create it again`,
    );
  }

  /** Like {@link network}, for a network that the user has created by Docker. Returns undefined if none has the subnet. */
  async withSubnet(subnet: string): Promise<Network | undefined> {
    const [id] = this.#withSubnet(subnet).map(([id]) => id);
    return id === undefined ? undefined : this.network(id);
  }

  /** Forgets a network that Docker removes. Removes weft's network too if the user has created it by Docker. */
  remove(id: string): Promise<void> {
    return this.#lock.run(id, () => this.#remove(id));
  }

  async #remove(id: string): Promise<void> {
    const { network, request } = this.#record(id) ?? {};
    this.#failures.delete(id);
    try {
      if (network !== undefined && request !== undefined)
        await this.#init.hostNetworks.removeNetwork(network);
    } catch (error) {
      if (!isWeftError(error, "NETWORK_NOT_FOUND")) throw error; // the user has removed weft's first
    } finally {
      // Docker forgets its network also after an error.
      await this.#init.records.transact((transaction) => networkTable.delete(transaction, id));
    }
  }

  /** Lets weft's network outlast Docker's. */
  async keep(id: string): Promise<void> {
    const network = this.weftId(id);
    if (network !== undefined) await this.#put(id, { network });
  }

  /** Returns Docker's ids of the networks that weft has. Docker has finished creating these networks. */
  completed(): readonly string[] {
    return this.#records().flatMap(([id, { network }]) => (network === undefined ? [] : [id]));
  }

  #withSubnet(subnet: string | undefined): readonly (readonly [string, DockerNetworkRecord])[] {
    return this.#records().filter(([, { request }]) =>
      request?.IPAM?.Config?.some(({ Subnet }) => Subnet === subnet),
    );
  }

  /** Returns the records with Docker's ids. */
  #records(): readonly (readonly [string, DockerNetworkRecord])[] {
    return [...networkTable.entries(this.#init.records)];
  }

  #record(id: string): DockerNetworkRecord | undefined {
    return networkTable.get(this.#init.records, id);
  }

  async #put(id: string, record: DockerNetworkRecord): Promise<void> {
    await this.#init.records.transact((transaction) => networkTable.put(transaction, id, record));
  }
}

function requestOf({ NetworkID, Options, IPv4Data, IPv6Data }: NetworkRequest): NetworkCreate {
  const { [driverOption]: Driver = "bridge", ...options } = Options["com.docker.network.generic"];
  const Config = [...IPv4Data, ...IPv6Data].map(({ Pool, Gateway, AuxAddresses }) => {
    const auxiliary = Object.entries(AuxAddresses).map(([name, address]) => [name, withoutLength(address)]);
    return {
      Subnet: Pool,
      // Each host has another address in an overlay network.
      ...(Gateway !== "" && Driver !== "overlay" && { Gateway: withoutLength(Gateway) }),
      ...(auxiliary.length > 0 && { AuxiliaryAddresses: Object.fromEntries(auxiliary) }),
    };
  });
  return NetworkCreate.parse({
    Name: NetworkID.slice(0, 12),
    Driver,
    EnableIPv4: IPv4Data.length > 0,
    EnableIPv6: IPv6Data.length > 0,
    Internal: Options["com.docker.network.internal"],
    Options: options,
    IPAM: { Config },
  });
}
