import { WeftError } from "../../core/index.ts";
import type { KernelObject } from "../../linux/kernel/index.ts";
import type { Wanted } from "../../linux/reconciler/index.ts";
import type {
  AddressingNeeds,
  Driver,
  DriverCapabilities,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  EndpointResult,
} from "./contract.ts";
import type { DriverState, JoinResult } from "./results.ts";

/**
 * Base class for drivers that modify the host directly, such as out-of-process plugins. The driver creates a
 * link in the host namespace and returns its name from {@link Driver.join}. weft moves the link into the
 * sandbox, assigns the endpoint's addresses, and moves it back before calling {@link Driver.leave}.
 * @experimental
 */
export abstract class ImperativeDriver implements Driver {
  abstract readonly name: string;

  readonly capabilities: DriverCapabilities = {
    scope: "local",
    needsAddresses: true,
    single: false,
    names: true,
    hostNetns: false,
    imperative: true,
  };

  abstract createNetwork(
    network: Omit<DriverNetwork, "driverState">,
    others: readonly DriverNetwork[],
    signal?: AbortSignal,
  ): Promise<DriverState>;
  abstract deleteNetwork(network: DriverNetwork): Promise<void>;
  abstract createEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    signal?: AbortSignal,
  ): Promise<EndpointResult>;
  abstract deleteEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;
  abstract join(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    sandbox: Pick<DriverJoin, "sandboxId" | "netns">,
    signal?: AbortSignal,
  ): Promise<JoinResult>;
  abstract leave(network: DriverNetwork, endpoint: DriverEndpoint): Promise<void>;

  /** Accepts all options, since only the driver's own process can validate them. */
  checkNetwork(
    _network: Omit<DriverNetwork, "pools" | "driverState" | "id">,
  ): AddressingNeeds | Promise<AddressingNeeds> {
    return { skipGateway: [] };
  }

  async programExternalConnectivity(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async revokeExternalConnectivity(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async endpointInfo(
    _network: DriverNetwork,
    _endpoint: DriverEndpoint,
  ): Promise<Readonly<Record<string, unknown>>> {
    return {};
  }

  planNetwork(_network: DriverNetwork): readonly Wanted[] {
    return [];
  }

  planEndpoint(
    _network: DriverNetwork,
    endpoint: DriverEndpoint,
    join: DriverJoin,
    result: JoinResult,
  ): readonly Wanted[] {
    const { netns, ifname } = join;
    if (result.link === undefined)
      throw new WeftError(
        "INVALID_DRIVER_RESPONSE",
        `driver ${this.name} did not return an interface for endpoint ${endpoint.name}`,
      );
    const objects: KernelObject[] = [
      {
        kind: "link",
        netns,
        name: ifname,
        spec: { type: "moved", from: result.link },
        mac: endpoint.macAddress,
      },
      ...endpoint.addresses.map(
        (address): KernelObject => ({ kind: "address", netns, link: ifname, address }),
      ),
      { kind: "up", netns, link: ifname },
    ];
    return objects.map((object) => ({ object }));
  }
}
