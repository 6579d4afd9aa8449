import type {
  Created,
  Filters,
  NetworkConnect,
  NetworkCreate,
  NetworkDisconnect,
  Network as NetworkDocument,
  NetworkOperations,
  NewEvent,
  PruneReport,
} from "../api/index.ts";
import { type FilterKeys, filterBy, hasLabel, identityKeys, parseFlag, parseWord } from "../api/index.ts";
import type { ClusterNetworkRequest, ClusterNode } from "../cluster/index.ts";
import type { Controller, Network, NetworkOptions, NetworkRecord } from "../cnm/index.ts";
import type { ContainerManager, ContainerRegistry, HandoverOptions } from "../containers/index.ts";
import { type Clock, isWeftError, parseTime, refuseShortId, WeftError } from "../core/index.ts";
import { clusterView, containersView, networkView, parentView } from "./network-view.ts";

/** Networks that exist on every host and cannot be removed. */
const predefined = new Set(["bridge", "host", "none"]);

/** The networks that the hosts of a cluster share. */
export type ClusterNetworks = Pick<ClusterNode, "createNetwork" | "removeNetwork" | "endpoints">;

/** The parts of a daemon that {@link HostNetworks} uses. */
export interface HostNetworksInit {
  readonly controller: Controller;
  readonly registry: ContainerRegistry;
  readonly manager: ContainerManager;
  readonly cluster: ClusterNetworks;
  readonly clock: Pick<Clock, "now">;
  readonly emit: (event: NewEvent) => void;
  /** Returns what the subnets of a new network hide. */
  readonly overlapsOf?: (network: Network) => readonly string[];
}

/** The operations on a host's networks. */
export class HostNetworks implements NetworkOperations {
  readonly #init: HostNetworksInit;

  constructor(init: HostNetworksInit) {
    this.#init = init;
  }

  async createNetwork(request: NetworkCreate): Promise<Created> {
    const { controller, cluster } = this.#init;
    const overlay =
      request.Driver === "overlay" ? await cluster.createNetwork(clusterRequest(request)) : undefined;
    const network =
      overlay === undefined
        ? await controller.createNetwork(request.Driver, request.Name, networkOptions(request))
        : controller.network(overlay.id);
    this.#emit("create", network);
    const narrow = overlay?.warning === undefined ? [] : [overlay.warning];
    return { Id: network.id, Warnings: [...narrow, ...(this.#init.overlapsOf?.(network) ?? [])] };
  }

  /** Returns the networks that pass the filters, in the order of their creation. */
  networks(filters: Filters): readonly NetworkDocument[] {
    const passes = filterBy(filters, this.#filterKeys());
    return this.#init.controller
      .networks()
      .map((network) => network.info())
      .filter(passes)
      .map(networkView);
  }

  /**
   * Returns one network with its endpoints. With `verbose`, adds its link on the host and the number of addresses in
   * use.
   */
  async network(reference: string, { verbose }: { readonly verbose: boolean }): Promise<NetworkDocument> {
    const { controller, registry, cluster } = this.#init;
    const network = controller.network(reference);
    const Containers = containersView(network, (id) => registry.get(id));
    const { interfaceName, parent, pools } = network.status();
    const view = {
      ...networkView(network.info()),
      Containers,
      ...(parent === undefined ? {} : { Parent: parentView(parent) }),
    };
    if (!verbose) return view;
    const isShared = network.info().scope === "global";
    return {
      ...view,
      ...(isShared
        ? clusterView(
            await cluster.endpoints(network.id),
            controller.services().filter((one) => one.network === network.id),
          )
        : {}),
      ...(interfaceName === undefined ? {} : { Interface: interfaceName }),
      IPAMStatus: pools.map(({ pool, inUse, available }) => ({
        Subnet: pool,
        AddressesInUse: Number(inUse),
        AddressesFree: String(available),
      })),
    };
  }

  async removeNetwork(reference: string, options = { force: false }): Promise<void> {
    const network = this.#init.controller.network(reference);
    refuseShortId("network", reference, network.name);
    await (network.driver === "overlay"
      ? this.#init.cluster.removeNetwork(network.id, options)
      : network.delete());
    this.#emit("destroy", network);
  }

  /**
   * Removes the networks that no sandbox uses. Sandboxes that are not running count too. Predefined networks stay, and those
   * of a cluster, because other hosts may have sandboxes for them that are not running.
   */
  async pruneNetworks(filters: Filters): Promise<PruneReport> {
    const { controller, registry, clock } = this.#init;
    const passes = filterBy<NetworkRecord>(filters, {
      label: ({ labels }, value) => hasLabel(labels, value),
      until: ({ created }, value) => created < parseTime("until", value, clock.now()),
    });
    const inUse = new Set(
      [...registry.all()].flatMap(({ networks }) => networks.map(({ Network }) => Network)),
    );
    const NetworksDeleted: string[] = [];
    for (const network of controller.networks()) {
      const info = network.info();
      if (info.scope === "global" || predefined.has(network.name) || !passes(info)) continue;
      if (inUse.has(network.name) || network.endpoints().length > 0) continue;
      try {
        await this.removeNetwork(network.id);
        NetworksDeleted.push(network.name);
      } catch (error) {
        // A sandbox has just begun to use the network, or another client has removed it.
        if (!isWeftError(error, "NETWORK_HAS_ENDPOINTS") && !isWeftError(error, "NETWORK_NOT_FOUND"))
          throw error;
      }
    }
    return { NetworksDeleted };
  }

  /** Connects a sandbox to a network. */
  async connect(
    reference: string,
    { Sandbox, ...endpoint }: NetworkConnect,
    handover?: HandoverOptions,
  ): Promise<void> {
    const { controller, registry, manager } = this.#init;
    const network = controller.network(reference);
    const { id, name } = registry.find(Sandbox);
    await manager.connect(id, { ...endpoint, Network: network.name }, handover);
    this.#emit("connect", network, { sandbox: name });
  }

  /**
   * Disconnects a sandbox from a network. With `Force`, it is no error if the sandbox does not exist or is not
   * connected.
   */
  async disconnect(reference: string, { Sandbox, Force }: NetworkDisconnect): Promise<void> {
    const { controller, registry, manager } = this.#init;
    let sandbox: string;
    let name: string;
    try {
      const record = registry.find(Sandbox);
      sandbox = record.name;
      if (manager.openSandboxes.get(record.id)?.info().handover === true && !Force)
        throw new WeftError(
          "INVALID_OPTION",
          `sandbox ${sandbox} gets its interfaces from Docker: use docker network disconnect`,
        );
      name = await manager.disconnect(sandbox, reference);
    } catch (error) {
      const isGone = isWeftError(error, "SANDBOX_NOT_FOUND") || isWeftError(error, "ENDPOINT_NOT_FOUND");
      if (!Force || !isGone) throw error;
      return;
    }
    const network = controller.networks().find((one) => one.name === name);
    if (network !== undefined) this.#emit("disconnect", network, { sandbox });
  }

  #filterKeys(): FilterKeys<NetworkRecord> {
    const dangling = (record: NetworkRecord) =>
      !predefined.has(record.name) && this.#init.controller.network(record.id).endpoints().length === 0;
    return {
      ...identityKeys,
      driver: ({ driver }, value) => driver === value,
      label: ({ labels }, value) => hasLabel(labels, value),
      scope: {
        read: (value) => {
          // Docker calls the scope of overlay networks `swarm`.
          const wanted = parseWord("scope", value === "swarm" ? "global" : value, ["local", "global"]);
          return ({ scope }) => scope === wanted;
        },
      },
      type: {
        read: (value) => {
          const isBuiltin = parseWord("type", value, ["builtin", "custom"]) === "builtin";
          return ({ name }) => isBuiltin === predefined.has(name);
        },
      },
      dangling: (record, value) => dangling(record) === parseFlag("dangling", value),
    };
  }

  #emit(
    Action: string,
    { id, name, driver }: Pick<Network, "id" | "name" | "driver">,
    facts: Readonly<Record<string, string>> = {},
  ): void {
    this.#init.emit({
      Type: "network",
      Action,
      Actor: { Id: id, Name: name, Attributes: { driver, network: name, ...facts } },
    });
  }
}

/**
 * Returns the cluster's request for an overlay network. Throws INVALID_OPTION for fields that only a host's own network can
 * have.
 */
export function clusterRequest(request: NetworkCreate): ClusterNetworkRequest {
  const { Name, EnableIPv4, EnableIPv6, Internal, ConfigOnly, ConfigFrom = "", IPAM } = request;
  const refused = [
    ["--ipv4=false", !EnableIPv4],
    ["--config-only", ConfigOnly],
    ["--config-from", ConfigFrom !== ""],
    ["--ipam-driver", IPAM?.Driver !== undefined && IPAM.Driver !== "default"],
    ["--ipam-opt", Object.keys(IPAM?.Options ?? {}).length > 0],
  ].flatMap(([option, isGiven]) => (isGiven ? [option] : []));
  if (refused.length > 0)
    throw new WeftError("INVALID_OPTION", `an overlay network cannot have ${refused.join(" or ")}: omit it`);
  const { options = {}, labels = {}, ipam } = networkOptions(request);
  return { name: Name, ipv6: EnableIPv6, internal: Internal, subnets: ipam?.subnets ?? [], options, labels };
}

/** Returns the controller's options for a request to create a network. */
export function networkOptions(request: NetworkCreate): NetworkOptions {
  const { IPAM, ConfigFrom } = request;
  return {
    options: request.Options ?? {},
    labels: request.Labels ?? {},
    ipv4: request.EnableIPv4,
    ipv6: request.EnableIPv6,
    internal: request.Internal,
    attachable: request.Attachable,
    configOnly: request.ConfigOnly,
    ...(ConfigFrom === undefined || ConfigFrom === "" ? {} : { configFrom: ConfigFrom }),
    ipam: {
      ...(IPAM?.Driver === undefined ? {} : { driver: IPAM.Driver }),
      ...(IPAM?.Options === undefined ? {} : { options: IPAM.Options }),
      subnets: (IPAM?.Config ?? []).map(({ Subnet, IPRange, Gateway, AuxiliaryAddresses }) => ({
        ...(Subnet === undefined ? {} : { subnet: Subnet }),
        ...(IPRange === undefined ? {} : { ipRange: IPRange }),
        ...(Gateway === undefined ? {} : { gateway: Gateway }),
        ...(AuxiliaryAddresses === undefined ? {} : { auxAddresses: AuxiliaryAddresses }),
      })),
    },
  };
}
