import {
  type Family,
  familyOf,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  isWeftError,
  type MacAddress,
  protocolNumbers,
  WeftError,
} from "../../../core/index.ts";
import type { KernelError } from "../../../linux/kernel/index.ts";
import type { Plugin, PluginResponse } from "../../plugin-client/index.ts";
import type {
  AddressingNeeds,
  ClusterHost,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  DriverOptions,
  DriverPool,
  EndpointResult,
} from "../contract.ts";
import { ImperativeDriver } from "../imperative-driver.ts";
import type { DriverState, JoinResult } from "../results.ts";

/**
 * An out-of-process network driver that speaks Docker's plugin protocol
 * (https://github.com/moby/moby/blob/master/daemon/libnetwork/docs/remote.md). The controller validates all
 * of its responses.
 */
export class RemoteDriver extends ImperativeDriver {
  readonly name: string;
  readonly #plugin: Plugin;
  /** Hosts reported to the plugin. A false value means the host must be reported again. */
  readonly #hosts = new Map<IpAddress, boolean>();
  #spansHosts: boolean | undefined;

  constructor(plugin: Plugin) {
    super();
    this.name = plugin.name;
    this.#plugin = plugin;
  }

  activate(): Promise<void> {
    return this.#plugin.activate("NetworkDriver");
  }

  async queryScope(): Promise<"local" | "global"> {
    const { Scope } = await this.#call("GetCapabilities", {});
    return Scope === "global" ? "global" : "local";
  }

  /** Unlike CreateNetwork, this request doesn't nest the options in `com.docker.network.generic`. */
  async allocateNetwork(network: Omit<DriverNetwork, "driverState">): Promise<DriverOptions> {
    const message = { NetworkID: network.id, Options: network.options, ...poolsOf(network) };
    const { Options } = await this.#call("AllocateNetwork", message);
    return fieldsOf(Options) as DriverOptions; // leader validates them
  }

  freeNetwork(network: Id): Promise<void> {
    return this.#plugin.undo("NetworkDriver.FreeNetwork", { NetworkID: network });
  }

  /** Asks the plugin which address families need no gateway, if it supports GwAllocCheck. */
  override async checkNetwork(
    network: Omit<DriverNetwork, "pools" | "driverState" | "id">,
  ): Promise<AddressingNeeds> {
    const { GwAllocChecker } = await this.#call("GetCapabilities", {});
    if (GwAllocChecker !== true) return { skipGateway: [] };
    const { SkipIPv4, SkipIPv6 } = await this.#call("GwAllocCheck", { Options: networkOptions(network) });
    const skipGateway: Family[] = [];
    if (SkipIPv4 === true) skipGateway.push(4);
    if (SkipIPv6 === true) skipGateway.push(6);
    return { skipGateway };
  }

  /** A plugin can only assign a MAC address if the request doesn't include one. */
  assignsMac(): boolean {
    return true;
  }

  async createNetwork(
    network: Omit<DriverNetwork, "driverState">,
    _others: readonly DriverNetwork[],
    signal?: AbortSignal,
  ): Promise<DriverState> {
    const message = { NetworkID: network.id, Options: networkOptions(network), ...poolsOf(network) };
    await this.#call("CreateNetwork", message, signal);
    return {};
  }

  deleteNetwork({ id }: DriverNetwork): Promise<void> {
    return this.#plugin.undo("NetworkDriver.DeleteNetwork", { NetworkID: id });
  }

  async createEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    signal?: AbortSignal,
  ): Promise<EndpointResult> {
    const { addresses, macAddress = "" } = endpoint;
    const addressOf = (family: Family) => addresses.find((one) => familyOf(one) === family) ?? "";
    const message = {
      ...idsOf(network, endpoint),
      Interface: { Address: addressOf(4), AddressIPv6: addressOf(6), MacAddress: macAddress },
      Options: endpointOptions(endpoint),
    };
    const { Interface } = await this.#call("CreateEndpoint", message, signal);
    const { Address, AddressIPv6, MacAddress } = fieldsOf(Interface);
    const chosen = [Address, AddressIPv6].filter(isSet);
    return {
      addresses: chosen as InterfaceAddress[], // see parseEndpointResult()
      ...(isSet(MacAddress) ? { macAddress: MacAddress as MacAddress } : {}), // likewise
    };
  }

  deleteEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void> {
    return this.#plugin.undo("NetworkDriver.DeleteEndpoint", idsOf(network, endpoint));
  }

  async join(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    { netns }: Pick<DriverJoin, "netns">,
    signal?: AbortSignal,
  ): Promise<JoinResult> {
    const message = { ...idsOf(network, endpoint), SandboxKey: netns, Options: endpointOptions(endpoint) };
    const response = await this.#call("Join", message, signal);
    const { SrcName, DstPrefix } = fieldsOf(response.InterfaceName);
    const routes = response.StaticRoutes ?? [];
    const joined = {
      link: SrcName,
      interfacePrefix: isSet(DstPrefix) ? DstPrefix : undefined,
      gateways: [response.Gateway, response.GatewayIPv6].filter(isSet),
      staticRoutes: Array.isArray(routes) ? routes.map(staticRoute) : routes,
      disableGatewayService: response.DisableGatewayService ?? false,
    };
    return joined as unknown as JoinResult; // see parseJoinResult()
  }

  leave(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void> {
    return this.#plugin.undo("NetworkDriver.Leave", idsOf(network, endpoint));
  }

  override async programExternalConnectivity(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
  ): Promise<void> {
    const message = { ...idsOf(network, endpoint), Options: endpointOptions(endpoint) };
    await this.#plugin.call("NetworkDriver.ProgramExternalConnectivity", message, { optional: true });
  }

  override revokeExternalConnectivity(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void> {
    const message = idsOf(network, endpoint);
    return this.#plugin.undo("NetworkDriver.RevokeExternalConnectivity", message, { optional: true });
  }

  override async endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint): Promise<PluginResponse> {
    const { Value } = await this.#call("EndpointOperInfo", idsOf(network, endpoint));
    return fieldsOf(Value);
  }

  /** Notifies a multi-host plugin of hosts that have joined or left. */
  async discover(hosts: readonly ClusterHost[]): Promise<void> {
    if (this.#spansHosts === undefined) {
      const { Scope, ConnectivityScope } = await this.#call("GetCapabilities", {});
      this.#spansHosts = (isSet(ConnectivityScope) ? ConnectivityScope : Scope) === "global";
    }
    if (!this.#spansHosts) return;
    const current = new Map(hosts.map((host) => [host.address, host]));
    for (const address of [...this.#hosts.keys()])
      if (!current.has(address)) {
        await this.#plugin.undo("NetworkDriver.DiscoverDelete", hostMessage({ address, isSelf: false }));
        this.#hosts.delete(address);
      }
    for (const host of hosts)
      if (this.#hosts.get(host.address) !== true) {
        await this.#call("DiscoverNew", hostMessage(host));
        this.#hosts.set(host.address, true);
      }
  }

  /** Blames the plugin for kernel errors, since weft only applies the settings the plugin returned. */
  explainError(_network: DriverNetwork, endpoint: DriverEndpoint, cause: KernelError): WeftError {
    return new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `cannot connect ${endpoint.name} using the NetworkDriver.Join response from plugin ${this.name}: ${cause.message}`,
      { cause },
    );
  }

  async #call(method: string, message: object, signal?: AbortSignal): Promise<PluginResponse> {
    try {
      return await this.#plugin.call(`NetworkDriver.${method}`, message, { signal });
    } catch (error) {
      // The plugin may lose its host list if it restarts.
      if (isWeftError(error, "PLUGIN_UNREACHABLE"))
        for (const address of this.#hosts.keys()) this.#hosts.set(address, false);
      throw error;
    }
  }
}

/** Discovery type 1 is node discovery, the only type that Docker sends to plugins. */
function hostMessage({ address, isSelf }: ClusterHost) {
  const DiscoveryData = { Address: address, BindAddress: isSelf ? address : "", Self: isSelf };
  return { DiscoveryType: 1, DiscoveryData };
}

function idsOf(network: DriverNetwork, endpoint: DriverEndpoint) {
  return { NetworkID: network.id, EndpointID: endpoint.id };
}

function networkOptions({
  options,
  ipv4,
  ipv6,
  internal,
}: Pick<DriverNetwork, "options" | "ipv4" | "ipv6" | "internal">) {
  return {
    "com.docker.network.enable_ipv4": ipv4,
    "com.docker.network.enable_ipv6": ipv6,
    "com.docker.network.generic": options,
    ...(internal ? { "com.docker.network.internal": true } : {}),
  };
}

function poolsOf({ pools }: Pick<DriverNetwork, "pools">) {
  const data = (family: Family) => pools.filter((pool) => pool.family === family).map(ipamData);
  return { IPv4Data: data(4), IPv6Data: data(6) };
}

function ipamData({ addressSpace, pool, gateway, auxAddresses }: DriverPool) {
  return {
    AddressSpace: addressSpace,
    Pool: pool,
    ...(gateway === undefined ? {} : { Gateway: gateway }),
    ...(Object.keys(auxAddresses).length === 0 ? {} : { AuxAddresses: auxAddresses }),
  };
}

/** Returns an endpoint's options, including its port mappings. */
function endpointOptions({ options, ports = [] }: DriverEndpoint) {
  const portMap = ports.map(({ protocol, port, hostAddress = "", hostPorts }) => ({
    Proto: protocolNumbers[protocol],
    IP: "",
    Port: port,
    HostIP: hostAddress,
    HostPort: hostPorts?.first ?? 0,
    HostPortEnd: hostPorts?.last ?? 0,
  }));
  return {
    ...options,
    "com.docker.network.endpoint.exposedports": portMap.map(({ Proto, Port }) => ({ Proto, Port })),
    "com.docker.network.portmap": portMap,
  };
}

/** RouteType 0 has a next hop, and RouteType 1 is directly connected. */
function staticRoute(route: unknown) {
  const { Destination, RouteType, NextHop } = fieldsOf(route);
  return { destination: Destination, gateway: RouteType === 1 || !isSet(NextHop) ? undefined : NextHop };
}

/** Returns the fields of `value`, or an empty object if it isn't an object. */
function fieldsOf(value: unknown): PluginResponse {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

/** Whether a response field is set. Go plugins send empty strings for unset fields. */
function isSet(value: unknown): boolean {
  return value !== undefined && value !== null && value !== "";
}
