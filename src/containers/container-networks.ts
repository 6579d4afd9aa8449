import type { EndpointConfig } from "../api/index.ts";
import type { Controller, Endpoint } from "../cnm/index.ts";
import { deepEqual, type IpAddress, WeftError } from "../core/index.ts";
import type { PortBinding } from "../ports/index.ts";
import { type ContainerRecord, labelsByOrigin } from "./container-record.ts";
import type { ContainerRegistry } from "./container-registry.ts";
import { parseNetworkMode } from "./container-request.ts";
import { endpointOptions, type HandoverOptions, type OpenSandboxes } from "./open-sandboxes.ts";

/** The facts that an engine tells weft about a container after the container is connected. */
export interface Description {
  /** Default: the present name. */
  readonly name?: string;
  /** The name of its image. Default: the present one. */
  readonly image?: string | undefined;
  /** Default: the present ones. */
  readonly labels?: Readonly<Record<string, string>>;
  /** The keys of those `labels` that the image has chosen. */
  readonly imageLabels?: readonly string[];
  /** The host's ports that the engine publishes by itself. They count only with `labels`. */
  readonly engineBindings?: readonly PortBinding[];
  /** The names of all networks of the container, also the engine's own. They count only with `labels`. */
  readonly networks?: readonly string[];
  /** The name servers for names that weft does not know. Default: the present ones. */
  readonly dns?: readonly string[];
  /** The addresses in the container's `--dns` and `--add-host`. Default: the present ones. */
  readonly machines?: readonly IpAddress[];
  /** The ports to publish, if none of the container's networks publishes any yet. Default: the present ones. */
  readonly ports?: readonly string[];
  /** The container's additional names, by the name of the network. Other networks keep theirs. */
  readonly aliases?: Readonly<Record<string, readonly string[]>>;
}

/**
 * Connects and disconnects containers, in their records and in the controller. The caller holds the container's lock.
 */
export class ContainerNetworks {
  readonly #controller: Controller;
  readonly #registry: ContainerRegistry;
  readonly #openSandboxes: OpenSandboxes;

  constructor(controller: Controller, registry: ContainerRegistry, openSandboxes: OpenSandboxes) {
    this.#controller = controller;
    this.#registry = registry;
    this.#openSandboxes = openSandboxes;
  }

  /**
   * Connects a container to another network and returns the network's name. Throws ENDPOINT_EXISTS, INVALID_OPTION, and
   * the controller's errors.
   */
  async connect(
    record: ContainerRecord,
    endpoint: EndpointConfig,
    handover?: HandoverOptions,
  ): Promise<string> {
    const network = this.#controller.network(endpoint.Network);
    if (parseNetworkMode(record.config.NetworkMode).mode === "shared") {
      throw new WeftError(
        "INVALID_OPTION",
        "container sharing network namespace with another container or host cannot be connected to any other network",
      );
    }
    const sandbox = this.#openSandboxes.get(record.id);
    const others = record.networks.filter(({ Network }) => Network !== network.name);
    // When a host leaves its cluster, containers lose their endpoints on overlay networks, but not the record of them.
    const isConnected = sandbox?.endpoints().some(({ networkId }) => networkId === network.id) ?? true;
    if (isConnected && others.length < record.networks.length) {
      throw new WeftError(
        "ENDPOINT_EXISTS",
        `endpoint with name ${record.name} already exists in network ${network.name}`,
      );
    }
    const networks = [...others, { ...endpoint, Network: network.name }];
    if (sandbox === undefined) {
      const existing = new Set(this.#controller.networks().map(({ name }) => name));
      const checked = networks.filter(({ Network }) => existing.has(Network));
      this.#openSandboxes.check({ ...record, networks: checked });
    }
    const avoidedAddresses = this.#registry.addressesOfClosed();
    const joined = await sandbox?.connect(network, {
      ...endpointOptions(endpoint),
      avoidedAddresses,
      ...handover,
    });
    try {
      await this.#registry.put({ ...this.#registry.require(record.id), networks });
    } catch (error) {
      await joined?.delete({ force: true });
      throw error;
    }
    return network.name;
  }

  /** Gives a container without a command what its engine says about it. Throws CONTAINER_EXISTS and INVALID_NAME. */
  async describe(
    record: ContainerRecord,
    {
      name = record.name,
      image,
      labels,
      imageLabels = [],
      engineBindings,
      networks = [],
      dns,
      machines,
      ports,
      aliases = {},
    }: Description,
  ): Promise<void> {
    const { id } = record;
    const sandbox = this.#openSandboxes.get(id);
    const { awaitsLabels: _, ...told } = record;
    const described: ContainerRecord = {
      ...(labels === undefined ? record : { ...told, imageLabels }),
      name,
      ...(image !== undefined && { engineImage: image }),
      config: {
        ...record.config,
        Labels: { ...(labels ?? record.config.Labels) },
        Dns: [...(dns ?? record.config.Dns)],
        Ports: [...(ports ?? record.config.Ports)],
      },
      networks: record.networks.map((one) => ({
        ...one,
        Aliases: [...(aliases[one.Network] ?? one.Aliases ?? [])],
      })),
    };
    const engineNetworks = networks.filter((one) => !record.networks.some(({ Network }) => Network === one));
    const isRenamed = name !== record.name;
    if (isRenamed) this.#registry.claim(name, id);
    try {
      for (const endpoint of sandbox?.endpoints() ?? []) {
        const own = aliases[this.#controller.network(endpoint.networkId).name];
        if (own !== undefined) await endpoint.setAliases(own);
      }
      if (dns !== undefined) await sandbox?.setDns(dns);
      if (machines !== undefined) await sandbox?.setMachines(machines);
      if (ports !== undefined) await sandbox?.setPorts(ports);
      await sandbox?.rename(name);
      // The labels open the container. So weft has to know each of its ways out first.
      if (labels !== undefined && sandbox?.info().handover === true) await sandbox.followEngine();
      if (labels !== undefined)
        await sandbox?.setLabels(labelsByOrigin(labels, imageLabels), { engineBindings, engineNetworks });
      if (!deepEqual(described, record)) await this.#registry.put(described);
    } catch (error) {
      if (isRenamed) this.#registry.unclaim(name, id);
      throw error;
    }
    if (isRenamed) this.#registry.unclaim(record.name, id);
  }

  /**
   * Disconnects a container from a network and returns the network's name. The network may have been removed while the
   * container was closed. Throws ENDPOINT_NOT_FOUND, NETWORK_NOT_FOUND, and INVALID_OPTION for the network `host`.
   */
  async disconnect(record: ContainerRecord, networkReference: string): Promise<string> {
    const isRecorded = record.networks.some(({ Network }) => Network === networkReference);
    const name = isRecorded ? networkReference : this.#controller.network(networkReference).name;
    const networks = record.networks.filter(({ Network }) => Network !== name);
    if (networks.length === record.networks.length) {
      throw new WeftError("ENDPOINT_NOT_FOUND", `sandbox ${record.name} is not connected to network ${name}`);
    }
    if (record.config.NetworkMode === "host") {
      throw new WeftError(
        "INVALID_OPTION",
        "cannot disconnect container from host network - container was created in host network mode",
      );
    }
    await this.#registry.put({ ...record, networks });
    await this.removeUnrecorded({ ...record, networks });
    return name;
  }

  /**
   * Removes endpoints that are not in the container's record. The container has just been disconnected, or a crash
   * interrupted a connection or disconnection.
   */
  async removeUnrecorded(record: ContainerRecord): Promise<void> {
    for (const endpoint of this.#openSandboxes.get(record.id)?.endpoints() ?? []) {
      const { name } = this.#controller.network(endpoint.networkId);
      if (!record.networks.some(({ Network }) => Network === name)) await endpoint.delete({ force: true });
    }
  }

  /** Returns endpoints that belong to no container any more. A crash interrupted their deletion. */
  unjoined(): readonly { readonly endpoint: Endpoint; readonly network: string }[] {
    return this.#controller.networks().flatMap((network) =>
      network
        .endpoints()
        .filter((endpoint) => {
          const { join } = endpoint.record();
          return join === undefined || join.leaving === true;
        })
        .map((endpoint) => ({ endpoint, network: network.name })),
    );
  }
}
