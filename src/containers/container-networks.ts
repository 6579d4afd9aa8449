import type { EndpointConfig } from "../api/index.ts";
import { WeftError } from "../core/index.ts";
import { type Controller, type Endpoint, isConnected } from "../network/cnm/index.ts";
import type { ContainerRecord } from "./container-record.ts";
import type { ContainerRegistry } from "./container-registry.ts";
import { parseNetworkMode } from "./container-request.ts";
import { endpointOptions, type HandoverOptions, type OpenSandboxes } from "./open-sandboxes.ts";

/**
 * Connects and disconnects containers, updating both their records and the controller. The caller must hold
 * the container's lock.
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
   * Connects a container to another network and returns the network's name. Throws ENDPOINT_EXISTS,
   * INVALID_OPTION, and the controller's errors.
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
    // After the host leaves a cluster, containers lose their overlay endpoints but still list the networks.
    const hasEndpoint = sandbox?.endpoints().some(({ networkId }) => networkId === network.id) ?? true;
    if (hasEndpoint && others.length < record.networks.length) {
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
    const avoidedAddresses = this.#registry.stoppedStaticIps();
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

  /**
   * Disconnects a container from a network and returns the network's name. The network may have been removed
   * while the container was stopped. Throws ENDPOINT_NOT_FOUND, NETWORK_NOT_FOUND, or INVALID_OPTION for the
   * `host` network.
   */
  async disconnect(record: ContainerRecord, networkReference: string): Promise<string> {
    const isRecorded = record.networks.some(({ Network }) => Network === networkReference);
    const name = isRecorded ? networkReference : this.#controller.network(networkReference).name;
    const networks = record.networks.filter(({ Network }) => Network !== name);
    if (networks.length === record.networks.length) {
      throw new WeftError(
        "ENDPOINT_NOT_FOUND",
        `container ${record.name} is not connected to network ${name}`,
      );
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

  /** Removes endpoints missing from the container's record, after a disconnect or a crash. */
  async removeUnrecorded(record: ContainerRecord): Promise<void> {
    for (const endpoint of this.#openSandboxes.get(record.id)?.endpoints() ?? []) {
      const { name } = this.#controller.network(endpoint.networkId);
      if (!record.networks.some(({ Network }) => Network === name)) await endpoint.delete({ force: true });
    }
  }

  /** Returns orphaned endpoints, left behind when a crash interrupted their deletion. */
  unjoined(): readonly { readonly endpoint: Endpoint; readonly network: string }[] {
    return this.#controller.networks().flatMap((network) =>
      network
        .endpoints()
        .filter((endpoint) => !isConnected(endpoint.record()))
        .map((endpoint) => ({ endpoint, network: network.name })),
    );
  }
}
