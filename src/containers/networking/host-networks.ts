import {
  type Created,
  type Exposure,
  enumFilter,
  type FilterKeys,
  type Filters,
  filterBy,
  flagFilter,
  hasLabel,
  identityKeys,
  type NetworkConnect,
  type NetworkCreate,
  type NetworkDisconnect,
  type Network as NetworkDocument,
  type NetworkOperations,
  type NewEvent,
  type PruneReport,
  parseEnum,
} from "../../api/index.ts";
import type { AbsentNetwork, ClusterNetworkRequest, ClusterNetworks } from "../../cluster/index.ts";
import type { Id } from "../../core/index.ts";
import {
  type Clock,
  compact,
  isWeftError,
  parseTime,
  rejectShortId,
  WeftError,
  weftDomain,
} from "../../core/index.ts";
import type { Controller, Network, NetworkOptions, NetworkRecord } from "../../network/cnm/index.ts";
import type { ContainerManager, ContainerRegistry, HandoverOptions } from "../index.ts";
import type { HostDns } from "./host-dns.ts";
import { absentView, clusterView, containersView, networkView, parentView } from "./network-view.ts";

/** Networks that exist on every host and cannot be removed. */
const predefined = new Set(["bridge", "host", "none"]);

export interface HostNetworksInit {
  readonly controller: Controller;
  readonly registry: ContainerRegistry;
  readonly manager: ContainerManager;
  /** Called after a network has been exposed to the host, or no longer is. */
  readonly onExposure?: (network: Id) => void;
  readonly cluster: Pick<
    ClusterNetworks,
    "isJoined" | "create" | "remove" | "record" | "absent" | "catchUp" | "endpoints"
  >;
  readonly clock: Pick<Clock, "now">;
  readonly emit: (event: NewEvent) => void;
  /** Returns warnings about anything that a new network's subnets overlap. */
  readonly overlapsOf?: (network: Network) => readonly string[];
  /** Unset in a dry run, which must not change the host's DNS configuration. */
  readonly names?: Pick<HostDns, "afterExposure">;
}

/** Implements the network API operations for one host. */
export class HostNetworks implements NetworkOperations {
  readonly #init: HostNetworksInit;

  constructor(init: HostNetworksInit) {
    this.#init = init;
  }

  async createNetwork(request: NetworkCreate): Promise<Created> {
    const { controller, cluster } = this.#init;
    const shared = (await this.#isForCluster(request))
      ? await cluster.create(clusterRequest(request))
      : undefined;
    const id = (
      shared ?? (await controller.createNetwork(request.Driver, request.Name, networkOptions(request)))
    ).id;
    if (request.ConfigOnly && cluster.isJoined) await cluster.catchUp(); // a cluster network may be waiting for this config
    const network = controller.networks().find((one) => one.id === id);
    this.#emit("create", { id, name: request.Name, driver: network?.driver ?? request.Driver });
    const overlaps = (network && this.#init.overlapsOf?.(network)) ?? [];
    return { Id: id, Warnings: [...(shared?.warning === undefined ? [] : [shared.warning]), ...overlaps] };
  }

  /** Lists matching networks in creation order, followed by cluster networks missing from this host. */
  networks(filters: Filters): readonly NetworkDocument[] {
    const { controller, cluster } = this.#init;
    const passes = filterBy(filters, this.#filterKeys());
    const present = controller
      .networks()
      .map((network) => networkView(network.info(), cluster.record(network.id)));
    return [...present, ...cluster.absent().map(absentView)].filter((view) =>
      passes({ ...view, id: view.Id, name: view.Name }),
    );
  }

  /** Returns a network and its endpoints. `verbose` adds the host interface and IP address usage. */
  async network(reference: string, { verbose }: { readonly verbose: boolean }): Promise<NetworkDocument> {
    const { controller, registry, cluster } = this.#init;
    const absent = this.#findAbsent(reference);
    if (absent !== undefined) return absentView(absent);
    const network = controller.network(reference);
    const Containers = containersView(network, (id) => registry.get(id));
    const { interfaceName, parent, pools } = network.status();
    const view = {
      ...networkView(network.info(), cluster.record(network.id)),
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
    const { controller, cluster } = this.#init;
    const absent = this.#findAbsent(reference)?.network;
    const network = absent ?? controller.network(reference);
    rejectShortId("network", reference, network.name);
    const local = absent === undefined ? controller.network(network.id) : undefined;
    await (local?.info().scope === "local" ? local.delete() : cluster.remove(network.id, options));
    this.#emit("destroy", network);
  }

  /**
   * Removes networks that no running or stopped container uses. Skips predefined networks. Also skips cluster
   * networks, because stopped containers on other hosts may still refer to them.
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
        // A container has just attached to the network, or another client removed it.
        if (!isWeftError(error, "NETWORK_HAS_ENDPOINTS") && !isWeftError(error, "NETWORK_NOT_FOUND"))
          throw error;
      }
    }
    return { NetworksDeleted };
  }

  async connect(
    reference: string,
    { Container, ...endpoint }: NetworkConnect,
    handover?: HandoverOptions,
  ): Promise<void> {
    const { controller, registry, manager } = this.#init;
    const network = controller.network(reference);
    const { id, name } = registry.find(Container);
    await manager.connect(id, { ...endpoint, Network: network.name }, handover);
    this.#emit("connect", network, { container: name });
  }

  /** Disconnects a container from a network. `Force` ignores a missing or unconnected container. */
  async disconnect(reference: string, { Container, Force }: NetworkDisconnect): Promise<void> {
    const { controller, registry, manager } = this.#init;
    let container: string;
    let name: string;
    try {
      container = registry.find(Container).name;
      name = await manager.disconnect(container, reference);
    } catch (error) {
      const isGone =
        isWeftError(error, "CONTAINER_NOT_FOUND") ||
        isWeftError(error, "SANDBOX_NOT_FOUND") ||
        isWeftError(error, "ENDPOINT_NOT_FOUND");
      if (!Force || !isGone) throw error;
      return;
    }
    const network = controller.networks().find((one) => one.name === name);
    if (network !== undefined) this.#emit("disconnect", network, { container });
  }

  async exposeNetwork(reference: string): Promise<Exposure> {
    const { controller, names } = this.#init;
    const network = controller.network(reference);
    const wasExposed = network.info().exposed === true;
    await network.expose();
    if (!wasExposed) this.#emit("expose", network);
    this.#init.onExposure?.(network.id);
    const warnings = (await names?.afterExposure(network.info())) ?? [];
    return { Domain: `${network.name}.${weftDomain}`, Warnings: [...warnings] };
  }

  async unexposeNetwork(reference: string): Promise<void> {
    const network = this.#init.controller.network(reference);
    const wasExposed = network.info().exposed === true;
    await network.unexpose();
    if (wasExposed) this.#emit("unexpose", network);
    this.#init.onExposure?.(network.id);
  }

  /** Whether the network is cluster-scoped. Throws NETWORK_SCOPE, DRIVER_NOT_FOUND, PLUGIN_UNREACHABLE. */
  async #isForCluster({ Driver, Scope, ConfigOnly }: NetworkCreate): Promise<boolean> {
    const { controller, cluster } = this.#init;
    if (Scope === "local" && Driver === "overlay")
      throw new WeftError(
        "NETWORK_SCOPE",
        "overlay networks cannot have local scope. Omit --scope, or use the bridge driver",
      );
    if (Scope !== undefined) return Scope !== "local";
    if (Driver === "overlay" || ConfigOnly) return Driver === "overlay";
    const driver = await controller.drivers.network(Driver);
    // Outside a cluster, a plugin may provide multi-host connectivity on its own.
    return (
      driver.capabilities.scope === "global" ||
      (cluster.isJoined && (await driver.queryScope?.()) === "global")
    );
  }

  /**
   * Finds a cluster network that is missing from this host. A local network with the same name takes
   * precedence, and may be why the cluster network could not be created here.
   */
  #findAbsent(reference: string): AbsentNetwork | undefined {
    const { controller, cluster } = this.#init;
    const found = cluster
      .absent()
      .find(
        ({ network: { id, name } }) =>
          name === reference || (reference.length >= 12 && id.startsWith(reference)),
      );
    return found && controller.networks().some(({ name }) => name === reference) ? undefined : found;
  }

  #filterKeys(): FilterKeys<NetworkDocument & { readonly id: string; readonly name: string }> {
    const dangling = ({ Name, Id, UnavailableReason }: NetworkDocument) =>
      !predefined.has(Name) &&
      (UnavailableReason !== undefined || this.#init.controller.network(Id).endpoints().length === 0);
    return {
      ...identityKeys,
      driver: ({ Driver }, value) => Driver === value,
      label: ({ Labels }, value) => hasLabel(Labels, value),
      scope: {
        read: (value) => {
          // Docker calls the scope of overlay networks `swarm`.
          const wanted = parseEnum("scope", value === "swarm" ? "global" : value, ["local", "global"]);
          return ({ Scope }) => Scope === wanted;
        },
      },
      type: enumFilter("type", ["builtin", "custom"], ({ Name }) =>
        predefined.has(Name) ? "builtin" : "custom",
      ),
      dangling: flagFilter("dangling", dangling),
    };
  }

  #emit(
    Action: string,
    { id, name, driver }: Pick<Network, "id" | "name" | "driver">,
    attributes: Readonly<Record<string, string>> = {},
  ): void {
    this.#init.emit({
      Type: "network",
      Action,
      Actor: { Id: id, Name: name, Attributes: { driver, network: name, ...attributes } },
    });
  }
}

/** Builds the request for a cluster network. Throws INVALID_OPTION for local-only options. */
export function clusterRequest(request: NetworkCreate): ClusterNetworkRequest {
  const { Name, Driver, EnableIPv4, EnableIPv6, Internal, ConfigOnly } = request;
  const { options = {}, labels = {}, ipam = {}, configFrom } = networkOptions(request);
  const { driver = "default", options: ipamOptions = {}, subnets = [] } = ipam;
  const invalid = [
    ["--ipv4=false", !EnableIPv4],
    ["--config-only", ConfigOnly],
    ["--config-from", configFrom !== undefined && Driver === "overlay"],
    [`--ipam-driver ${driver}`, driver === "null" || driver === "cluster"],
    ["--ipam-opt without --ipam-driver", driver === "default" && Object.keys(ipamOptions).length > 0],
  ].flatMap(([option, isGiven]) => (isGiven ? [option] : []));
  const what = Driver === "overlay" ? "an overlay network" : "a cluster-wide network";
  if (invalid.length > 0)
    throw new WeftError("INVALID_OPTION", `cannot use ${invalid.join(" or ")} for ${what}`);
  return {
    name: Name,
    driver: Driver,
    ipv6: EnableIPv6,
    internal: Internal,
    subnets,
    options,
    labels,
    configFrom,
    ipam: driver === "default" ? undefined : { driver, options: ipamOptions },
  };
}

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
    ...(request.Scope === undefined ? {} : { scope: request.Scope }),
    ...(ConfigFrom === undefined || ConfigFrom === "" ? {} : { configFrom: ConfigFrom }),
    ipam: {
      ...compact({ driver: IPAM?.Driver, options: IPAM?.Options }),
      subnets: (IPAM?.Config ?? []).map(({ Subnet, IPRange, Gateway, AuxiliaryAddresses }) =>
        compact({ subnet: Subnet, ipRange: IPRange, gateway: Gateway, auxAddresses: AuxiliaryAddresses }),
      ),
    },
  };
}
