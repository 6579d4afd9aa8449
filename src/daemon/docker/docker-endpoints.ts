import { statfsSync } from "node:fs";
import { z } from "zod";
import { type EndpointConfig, type HostService, SandboxCreate } from "../../api/index.ts";
import type { Controller, Endpoint, Network, OwnRecords } from "../../cnm/index.ts";
import {
  addressPart,
  addToAddress,
  type Clock,
  compact,
  firstAddress,
  isWeftError,
  KeyedLock,
  lengthOf,
  newId,
  parsePrefix,
  type Random,
  shortId,
  WeftError,
} from "../../core/index.ts";
import { resolverAddress } from "../../dns/index.ts";
import type { ContainerManager } from "../containers/container-manager.ts";
import type { DaemonLog } from "../log.ts";
import type { DockerNetworks } from "./docker-networks.ts";
import type { EngineApi } from "./engine-api.ts";
import {
  type AddressRequest,
  type EndpointMessage,
  type EndpointRequest,
  type JoinRequest,
  portText,
} from "./messages.ts";

/** What weft remembers of an endpoint of Docker's until Docker deletes it. */
interface EndpointRecord {
  readonly id: string;
  /** The id of Docker's network. */
  readonly engineNetwork: string;
  /** The name of weft's network. */
  readonly network: string;
  readonly address: string;
  readonly address6: string;
  /** Empty unless the user chose one. */
  readonly mac: string;
  /** The path of the container's network namespace, once the endpoint has joined it. */
  readonly netns?: string;
  /** The ports to publish, in the format of `weft run --publish`. */
  readonly ports?: readonly string[];
}

type JoinedRecord = EndpointRecord & Required<Pick<EndpointRecord, "netns" | "ports">>;

function isJoined(record: EndpointRecord): record is JoinedRecord {
  return record.netns !== undefined && record.ports !== undefined;
}

/** The parts of the daemon that {@link DockerEndpoints} uses. */
export interface DockerEndpointsInit {
  readonly controller: Pick<Controller, "networks">;
  readonly networks: DockerNetworks;
  readonly service: Pick<HostService, "networks" | "containers" | "host">;
  readonly manager: Pick<ContainerManager, "setAliases">;
  readonly records: OwnRecords;
  readonly api: EngineApi;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: DaemonLog;
}

/** The label of a Docker container's sandbox, with the path of its network namespace. */
const netnsLabel = "docker.sandbox-key";
/** The type that statfs(2) returns for files of namespaces (NSFS_MAGIC in linux/magic.h). */
const nsfsMagic = 0x6e736673;
/** An endpoint's MAC address in Docker's messages. */
const macOption = "com.docker.network.endpoint.macaddress";
/** How often to look whether Docker has created a container's namespace, in ms, and for how long. */
const lookEveryMs = 5;
const lookForMs = 120_000;
/** How long Docker may take to go on with a start after weft is back, in ms. Docker repeats a message for 15 s. */
const resumeMs = 30_000;

/**
 * Connects Docker's containers to weft's networks. Docker gets no interface from weft: weft creates it in the container's
 * namespace, with the routes, ports and names that other containers of weft have.
 */
export class DockerEndpoints {
  readonly #init: DockerEndpointsInit;
  readonly #lock = new KeyedLock();
  /** Ends the wait for the namespace of an endpoint. */
  readonly #waiting = new Map<string, AbortController>();

  constructor(init: DockerEndpointsInit) {
    this.#init = init;
  }

  /**
   * Takes an address before Docker creates the endpoint. An endpoint without a sandbox keeps it. Docker asks for the addresses
   * of both families one by one, with the same MAC address.
   */
  async requestAddress({ PoolID, Address, Options }: AddressRequest) {
    const subnet = parsePrefix(PoolID.split(" ")[1] ?? "");
    const answer = (address: string) => ({ Address: `${address}/${lengthOf(subnet)}`, Data: {} });
    if (Options.RequestAddressType === "com.docker.network.gateway")
      return answer(Address === "" ? addToAddress(firstAddress(subnet), 1) : Address);
    const network = await this.#init.networks.networkOfPool(PoolID);
    const mac = Options[macOption];
    const name = `docker-${typeof mac === "string" ? mac.replaceAll(":", "") : shortId(newId(this.#init.random))}`;
    return this.#lock.run(name, async () => {
      const isIpv6 = subnet.includes(":");
      const held = network.endpoints().find((one) => one.name === name);
      const found = held === undefined ? undefined : addressesOf(held)[isIpv6 ? "address6" : "address"];
      if (found !== undefined && (Address === "" || found === Address)) return answer(found);
      const other =
        held === undefined
          ? {}
          : { ipv4Address: addressesOf(held).address, ipv6Address: addressesOf(held).address6 };
      await held?.delete();
      const chosen = Address === "" ? {} : isIpv6 ? { ipv6Address: Address } : { ipv4Address: Address };
      const endpoint = await network.createEndpoint(name, compact({ ...other, ...chosen }));
      return answer(addressesOf(endpoint)[isIpv6 ? "address6" : "address"] ?? "");
    });
  }

  /** Gives an address back that no endpoint has used. The others end with their endpoints. */
  async releaseAddress({ PoolID, Address }: AddressRequest): Promise<void> {
    const network = await this.#init.networks.networkOfPool(PoolID);
    await heldEndpoint(network, Address)?.delete();
  }

  async create({ NetworkID, EndpointID, Interface, Options }: EndpointRequest) {
    const { name } = await this.#init.networks.network(NetworkID);
    const { Address = "", AddressIPv6 = "", MacAddress = "" } = Interface ?? {};
    // Docker chooses a new MAC address at each start. If the container got it, others would go on sending to the old one for a
    // minute. weft's own belongs to the IP address.
    const isChosen = macOption in Options;
    await this.#put({
      id: EndpointID,
      engineNetwork: NetworkID,
      network: name,
      address: Address.replace(/\/.*/, ""),
      address6: AddressIPv6.replace(/\/.*/, ""),
      mac: isChosen ? MacAddress : "",
    });
    return { Interface: {} };
  }

  /**
   * Connects the endpoint's container. A container that starts has no namespace yet, in Docker 27 and older: then weft connects
   * it as soon as Docker has created the namespace, before the container's program runs.
   */
  async join({ EndpointID, SandboxKey, Options }: JoinRequest) {
    const record = { ...this.#require(EndpointID), netns: SandboxKey, ports: Options.map(portText) };
    await this.#put(record);
    if (isNamespace(SandboxKey)) await this.#connect(record);
    else void this.#connectLater(record);
    return { DisableGatewayService: true };
  }

  /** Connects a container when its namespace is there. Logs errors, because nobody waits for it. */
  async #connectLater(record: JoinedRecord): Promise<void> {
    const { clock, log } = this.#init;
    const waiting = new AbortController();
    this.#waiting.set(record.id, waiting);
    try {
      const end = clock.monotonic() + lookForMs;
      while (!isNamespace(record.netns)) {
        await clock.sleep(lookEveryMs, waiting.signal);
        if (clock.monotonic() > end) throw new Error(`Docker has not created ${record.netns}`);
      }
      await this.#connect(record);
    } catch (error) {
      if (!waiting.signal.aborted)
        log.error({ component: "docker", endpoint: record.id, err: error }, "cannot connect a container");
    } finally {
      this.#waiting.delete(record.id);
    }
  }

  /** Connects a container, unless it is connected already. */
  #connect(record: JoinedRecord): Promise<void> {
    const { service, networks } = this.#init;
    const { engineNetwork, network, address, address6, mac, netns, ports } = record;
    return this.#lock.run(netns, async () => {
      if (this.#record(record.id) === undefined) return; // Docker has deleted the endpoint meanwhile
      const existing = this.#sandboxIn(netns);
      const others = existing === undefined ? {} : (await service.host.sandbox(existing)).Networks;
      if (others[network] !== undefined) return;
      const taken = Object.values(others).map(({ Interface }) => Interface);
      const name = await this.#nameOf(record);
      const endpoint: EndpointConfig = {
        Network: network,
        Aliases: [name],
        DriverOpts: { "com.docker.network.endpoint.ifname": freeInterface(taken) },
        ...(address !== "" && { IPv4Address: address }),
        ...(address6 !== "" && { IPv6Address: address6 }),
        ...(mac !== "" && { MacAddress: mac }),
      };
      await heldEndpoint(
        await networks.network(engineNetwork),
        address === "" ? address6 : address,
      )?.delete();
      if (existing !== undefined) await service.networks.connect(network, { ...endpoint, Sandbox: existing });
      else await this.#createSandbox(name, netns, endpoint, ports);
    });
  }

  async #createSandbox(
    name: string,
    netns: string,
    endpoint: EndpointConfig,
    ports: readonly string[],
  ): Promise<void> {
    const { service, random, log } = this.#init;
    const { containers } = service;
    const create = (Name: string, Ports = ports) =>
      containers.createSandbox(
        SandboxCreate.parse({
          Name,
          Netns: netns,
          Labels: { [netnsLabel]: netns },
          Networks: [endpoint],
          Ports,
          Dns: [resolverAddress],
        }),
        { start: false },
      );
    try {
      await create(name);
    } catch (error) {
      if (isWeftError(error, "SANDBOX_EXISTS"))
        await create(`${name}-${shortId(newId(random))}`); // a container of weft has the same name
      else if (isWeftError(error, "PORT_IN_USE")) {
        // Docker itself publishes the ports of a container that is also on one of Docker's own networks.
        log.warn(
          { component: "docker", container: name, err: error },
          "weft does not publish the container's ports",
        );
        await create(name, []);
      } else throw error;
    }
  }

  /** Disconnects the endpoint's container. After its last network, removes its sandbox. */
  leave({ EndpointID }: EndpointMessage): Promise<void> {
    this.#waiting.get(EndpointID)?.abort();
    return this.#disconnect(this.#record(EndpointID));
  }

  async #disconnect(record: EndpointRecord | undefined): Promise<void> {
    const { netns, network } = record ?? {};
    if (netns === undefined || network === undefined) return;
    const { service } = this.#init;
    await this.#lock.run(netns, async () => {
      const sandbox = this.#sandboxIn(netns);
      if (sandbox === undefined) return;
      const { Networks } = await service.host.sandbox(sandbox);
      if (Networks[network] === undefined && Object.keys(Networks).length > 0) return; // it has left already
      if (Object.keys(Networks).some((name) => name !== network))
        await service.networks.disconnect(network, { Sandbox: sandbox, Force: true });
      else await service.containers.removeSandbox(sandbox, { force: true });
    });
  }

  /** Forgets the endpoint before it disconnects the container, so that {@link catchUp} cannot connect it again. */
  async delete({ EndpointID }: Pick<EndpointMessage, "EndpointID">): Promise<void> {
    this.#waiting.get(EndpointID)?.abort();
    const record = this.#record(EndpointID);
    await this.#init.records.transact((transaction) => transaction.delete(`endpoint/${EndpointID}`));
    await this.#disconnect(record);
  }

  /**
   * Gives a running container's endpoints the names that the container has in Docker. Docker tells them only after the start, and
   * they may change later.
   */
  async learnNames(container: string): Promise<void> {
    const { service, api, manager } = this.#init;
    const { Name, NetworkSettings } = await api.get(`/containers/${container}/json`, Inspected);
    await this.#lock.run(NetworkSettings.SandboxKey, async () => {
      const sandbox = this.#sandboxIn(NetworkSettings.SandboxKey);
      if (sandbox === undefined) return;
      const own = (await service.host.sandbox(sandbox)).Networks;
      for (const [network, { Aliases }] of Object.entries(NetworkSettings.Networks))
        if (own[network] !== undefined)
          await manager.setAliases(sandbox, network, [Name.slice(1), ...(Aliases ?? [])]);
    });
  }

  /**
   * Makes up for what happened while weft or Docker was not there, because Docker says nothing twice: removes the sandboxes of
   * containers that have ended, connects containers that have started, and learns their names. Throws ENGINE.
   */
  async catchUp(): Promise<void> {
    const { service, api } = this.#init;
    // Docker lists an endpoint before it sends Join. So a later list has each of these, unless Docker has deleted it.
    const joined = this.#records().filter(isJoined);
    const listed = await this.#listedEndpoints(joined);
    for (const { id } of joined) if (!listed.has(id)) await this.delete({ EndpointID: id });
    for (const { Id } of service.host.sandboxes({ label: [netnsLabel] }, { all: true })) {
      const { Netns } = (await service.host.sandbox(Id)).Config;
      if (!isNamespace(Netns)) await service.containers.removeSandbox(Id, { force: true });
    }
    for (const record of joined.filter(({ id }) => listed.has(id)))
      if (isNamespace(record.netns)) await this.#connect(record);
      else if (!this.#waiting.has(record.id)) void this.#connectLater(record);
    for (const { Id } of await api.get("/containers/json", Ids)) await this.learnNames(Id);
  }

  /** Returns the ids of the endpoints that Docker has on the networks of these records. */
  async #listedEndpoints(records: readonly EndpointRecord[]): Promise<ReadonlySet<string>> {
    const { api } = this.#init;
    const listed = new Set<string>();
    for (const { Id } of await api.get("/networks", Ids)) {
      if (!records.some(({ engineNetwork }) => engineNetwork === Id)) continue;
      const { Containers } = await api.get(`/networks/${Id}`, Members);
      for (const { EndpointID } of Object.values(Containers)) listed.add(EndpointID);
    }
    return listed;
  }

  /**
   * Frees the addresses of starts that a crash of Docker or weft has cut short, because Docker never gives them back. Nothing
   * tells such a start from one that goes on, so this waits {@link resumeMs} first. Throws if `signal` ends the wait.
   */
  async freeAbandoned(signal: AbortSignal): Promise<void> {
    const { controller, clock } = this.#init;
    const records = () => this.#records().filter((one) => !isJoined(one) || !isNamespace(one.netns));
    const holders = () => controller.networks().flatMap((network) => network.endpoints().filter(isHolder));
    const unfinished = new Set([...records(), ...holders()].map(({ id }) => id));
    if (unfinished.size === 0) return;
    await clock.sleep(resumeMs, signal);
    for (const { id } of records()) if (unfinished.has(id)) await this.delete({ EndpointID: id });
    for (const holder of holders()) if (unfinished.has(holder.id)) await holder.delete();
  }

  /** Returns the container's name. Docker does not send the name, but its API tells it during the start. */
  async #nameOf({ id, engineNetwork }: EndpointRecord): Promise<string> {
    const { api, log } = this.#init;
    try {
      const { Containers } = await api.get(`/networks/${engineNetwork}`, Members);
      const found = Object.values(Containers).find((one) => one.EndpointID === id);
      if (found !== undefined) return found.Name;
    } catch (error) {
      log.warn({ component: "docker", err: error }, "cannot read a container's name yet"); // Docker itself is starting
    }
    return `docker-${id.slice(0, 12)}`;
  }

  /** Returns the id of the sandbox for a container's namespace, if there is one. */
  #sandboxIn(netns: string): string | undefined {
    const [found] = this.#init.service.host.sandboxes({ label: [`${netnsLabel}=${netns}`] }, { all: true });
    return found?.Id;
  }

  #record(endpoint: string): EndpointRecord | undefined {
    return this.#init.records.get(`endpoint/${endpoint}`) as EndpointRecord | undefined; // #put() wrote it
  }

  #records(): readonly EndpointRecord[] {
    return Array.from(this.#init.records.range("endpoint/"), ({ value }) => value as EndpointRecord); // #put() wrote it
  }

  #require(endpoint: string): EndpointRecord {
    const record = this.#record(endpoint);
    if (record === undefined)
      throw new WeftError("ENDPOINT_NOT_FOUND", `weft does not know the endpoint ${endpoint}`);
    return record;
  }

  async #put(record: EndpointRecord): Promise<void> {
    await this.#init.records.transact((transaction) => transaction.put(`endpoint/${record.id}`, record));
  }
}

const Ids = z.array(z.object({ Id: z.string() }));
const Members = z.object({
  Containers: z.record(z.string(), z.object({ Name: z.string(), EndpointID: z.string() })),
});
const Inspected = z.object({
  Name: z.string(),
  NetworkSettings: z.object({
    SandboxKey: z.string(),
    Networks: z.record(z.string(), z.object({ Aliases: z.array(z.string()).nullish() })),
  }),
});

/** Returns a name for a container's next interface. Docker calls its own interfaces eth0, eth1 and so on. */
function freeInterface(taken: readonly string[]): string {
  for (let number = 0; ; number++) if (!taken.includes(`weft${number}`)) return `weft${number}`;
}

function isNamespace(path: string): boolean {
  try {
    return statfsSync(path).type === nsfsMagic;
  } catch {
    return false;
  }
}

function addressesOf(endpoint: Endpoint): { readonly address?: string; readonly address6?: string } {
  const addresses = endpoint.record().addresses.map((one) => addressPart(one.address));
  return compact({
    address: addresses.find((one) => !one.includes(":")),
    address6: addresses.find((one) => one.includes(":")),
  });
}

/** Whether an endpoint only keeps addresses that Docker has asked for; see {@link DockerEndpoints.requestAddress}. */
function isHolder(endpoint: Endpoint): boolean {
  return endpoint.record().join === undefined && /^docker-[0-9a-f]{12}$/.test(endpoint.name);
}

/** Returns the endpoint without a sandbox that keeps an address. */
function heldEndpoint(network: Network, address: string): Endpoint | undefined {
  return network
    .endpoints()
    .find((one) => isHolder(one) && Object.values(addressesOf(one)).includes(address));
}
