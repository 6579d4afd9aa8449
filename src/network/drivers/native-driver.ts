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
 * Base class for in-process drivers, which never modify the host directly. They compute the desired kernel
 * objects from stored records, and the reconciler applies them.
 * @experimental
 */
export abstract class NativeDriver implements Driver {
  abstract readonly name: string;
  abstract readonly capabilities: DriverCapabilities;

  abstract checkNetwork(network: Omit<DriverNetwork, "pools" | "driverState" | "id">): AddressingNeeds;

  abstract planNetwork(network: DriverNetwork): readonly Wanted[];

  abstract planEndpoint(
    network: DriverNetwork,
    endpoint: DriverEndpoint,
    join: DriverJoin,
    result: JoinResult,
  ): readonly Wanted[];

  async createNetwork(
    _network: Omit<DriverNetwork, "driverState">,
    _others: readonly DriverNetwork[],
  ): Promise<DriverState> {
    return {};
  }

  async deleteNetwork(_network: DriverNetwork): Promise<void> {}

  async createEndpoint(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<EndpointResult> {
    return {};
  }

  async deleteEndpoint(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async join(
    _network: DriverNetwork,
    _endpoint: DriverEndpoint,
    _sandbox: Pick<DriverJoin, "sandboxId" | "netns">,
  ): Promise<JoinResult> {
    return { gateways: [], staticRoutes: [], disableGatewayService: true };
  }

  async leave(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async programExternalConnectivity(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async revokeExternalConnectivity(_network: DriverNetwork, _endpoint: DriverEndpoint): Promise<void> {}

  async endpointInfo(
    _network: DriverNetwork,
    _endpoint: DriverEndpoint,
  ): Promise<Readonly<Record<string, unknown>>> {
    return {};
  }
}
