import { z } from "zod";
import { IpamConfig, NetworkCreate } from "../../api/index.ts";
import { type HostNetworks, networkOptions } from "../../containers/networking/index.ts";
import { type Clock, isWeftError, KeyedLock, messageOf, WeftError } from "../../core/index.ts";
import { recordOf, Table } from "../../core/store/index.ts";
import type { AppRecords, Controller, Network } from "../../network/cnm/index.ts";
import { type NetworkRequest, withoutLength } from "./messages.ts";

/** Key of the driver option, IPAM option and label that hold the weft network ID. */
export const networkOption = "weft.network";
/** Driver option that selects the underlying weft driver. Defaults to bridge. */
const driverOption = "driver";
/** Timeout and poll interval when a container needs a network that weft is still creating. */
const creationTimeoutMs = 10_000;
const creationPollMs = 10;

/** weft's record of a Docker network. `request` is set only if it was created through Docker. */
const DockerNetworkRecord = recordOf({
  /** The weft network ID. Unset until the network's name has been fetched from Docker. */
  network: z.string().optional(),
  request: NetworkCreate.optional(),
});
type DockerNetworkRecord = z.infer<typeof DockerNetworkRecord>;

/** Keyed by Docker network ID. */
export const networkTable = new Table("network", DockerNetworkRecord);

/** The subset of a Docker API network that weft reads. */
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

export interface DockerNetworksInit {
  readonly controller: Pick<Controller, "network" | "networks" | "dryRun">;
  readonly hostNetworks: Pick<HostNetworks, "createNetwork" | "removeNetwork">;
  readonly records: AppRecords;
  readonly clock: Clock;
}

/** Maps Docker networks that use the `weft` driver to weft networks, which have different IDs. */
export class DockerNetworks {
  readonly #init: DockerNetworksInit;
  readonly #lock = new KeyedLock();
  /** Network creation errors, keyed by Docker network ID. */
  readonly #failures = new Map<string, string>();

  constructor(init: DockerNetworksInit) {
    this.#init = init;
  }

  /**
   * Handles CreateNetwork. Docker doesn't send the network's name, so this only validates the request with a
   * dry run and records it. Throws if the dry run fails.
   */
  async create(message: NetworkRequest): Promise<void> {
    const network = message.Options["com.docker.network.generic"][networkOption];
    if (network !== undefined) return this.#put(message.NetworkID, { network });
    const request = requestOf(message);
    // Only a manager can validate an overlay network.
    if (request.Driver !== "overlay") {
      await using dryRun = await this.#init.controller.dryRun();
      await dryRun.controller.createNetwork(request.Driver, request.Name, networkOptions(request));
    }
    for (const { Subnet } of request.IPAM?.Config ?? []) await this.removeUnfinished(Subnet);
    await this.#put(message.NetworkID, { request });
  }

  /** Cleans up any unfinished creation with this subnet, left behind by a crash of Docker or weft. */
  async removeUnfinished(subnet: string | undefined): Promise<void> {
    for (const [id, { network }] of this.#withSubnet(subnet))
      if (network === undefined) await this.remove(id);
  }

  /** Creates the weft network behind a new Docker network, now that its name is known. Idempotent. */
  async complete({ Id, Name, Labels, IPAM }: EngineNetwork): Promise<void> {
    const { network, request } = this.#record(Id) ?? {};
    if (network !== undefined) return;
    if (request === undefined) {
      // After a crash, a sync can drop the record of a network that Docker is still creating for weft.
      const labeled = Labels?.[networkOption];
      if (labeled !== undefined) await this.#put(Id, { network: labeled });
      return;
    }
    // Take the IP range from the Docker API, since Docker doesn't pass it to network plugins.
    const Config = request.IPAM?.Config?.map((pool) => {
      const { IPRange = "" } = IPAM.Config?.find(({ Subnet }) => Subnet === pool.Subnet) ?? {};
      return IPRange === "" ? pool : { ...pool, IPRange };
    });
    this.#failures.delete(Id);
    try {
      const named = { ...request, Name, Labels: Labels ?? {}, IPAM: { Config } };
      // The network already exists if weft crashed between creating and recording it.
      const existing = this.#init.controller.networks().find((one) => matchesRequest(one, named));
      const id = existing?.id ?? (await this.#init.hostNetworks.createNetwork(named)).Id;
      await this.#put(Id, { network: id, request });
    } catch (error) {
      this.#failures.set(Id, `cannot create a weft network for Docker network ${Name}: ${messageOf(error)}`);
      throw error;
    }
  }

  /** Returns the weft network ID for a Docker network ID, if there is one. */
  weftId(id: string): string | undefined {
    return this.#record(id)?.network;
  }

  /** Looks up a network by Docker ID, waiting for {@link complete} if needed. Throws NETWORK_NOT_FOUND. */
  async network(id: string): Promise<Network> {
    const { controller, clock } = this.#init;
    const deadline = clock.monotonic() + creationTimeoutMs;
    for (let record = this.#record(id); record !== undefined; record = this.#record(id)) {
      if (record.network !== undefined) return controller.network(record.network);
      const failure = this.#failures.get(id);
      if (failure !== undefined) throw new WeftError("NETWORK_NOT_FOUND", failure);
      if (clock.monotonic() >= deadline) break;
      await clock.sleep(creationPollMs);
    }
    throw new WeftError(
      "NETWORK_NOT_FOUND",
      `weft has no record of Docker network ${id}. Remove and recreate it`,
    );
  }

  /** Like {@link network}, but finds a Docker-created network by subnet. Undefined if none matches. */
  async withSubnet(subnet: string): Promise<Network | undefined> {
    const [id] = this.#withSubnet(subnet).map(([id]) => id);
    return id === undefined ? undefined : this.network(id);
  }

  /** Deletes a Docker network's record, and the weft network too if it was created through Docker. */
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
      if (!isWeftError(error, "NETWORK_NOT_FOUND")) throw error; // the user already removed it from weft
    } finally {
      // Docker deletes its network even if the plugin returns an error.
      await this.#init.records.transact((transaction) => networkTable.delete(transaction, id));
    }
  }

  /** Ensures that the weft network survives removal of its Docker counterpart. */
  async retain(id: string): Promise<void> {
    const network = this.weftId(id);
    if (network !== undefined) await this.#put(id, { network });
  }

  /** Returns the Docker IDs of networks that have been fully created in both Docker and weft. */
  completed(): readonly string[] {
    return this.#records().flatMap(([id, { network }]) => (network === undefined ? [] : [id]));
  }

  #withSubnet(subnet: string | undefined): readonly (readonly [string, DockerNetworkRecord])[] {
    return this.#records().filter(([, { request }]) =>
      request?.IPAM?.Config?.some(({ Subnet }) => Subnet === subnet),
    );
  }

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

function matchesRequest(network: Network, { Name, Driver, IPAM }: NetworkCreate): boolean {
  const { name, driver, pools } = network.info();
  const hasSubnet = ({ Subnet }: IpamConfig) => pools.some(({ pool }) => pool === Subnet);
  return name === Name && driver === Driver && (IPAM?.Config ?? []).every(hasSubnet);
}

function requestOf({ NetworkID, Options, IPv4Data, IPv6Data }: NetworkRequest): NetworkCreate {
  const { [driverOption]: Driver = "bridge", ...options } = Options["com.docker.network.generic"];
  const Config = [...IPv4Data, ...IPv6Data].map(({ Pool, Gateway, AuxAddresses }) => {
    const auxiliary = Object.entries(AuxAddresses).map(([name, address]) => [name, withoutLength(address)]);
    return {
      Subnet: Pool,
      // Overlay networks have no single gateway, because each host has its own address.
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
