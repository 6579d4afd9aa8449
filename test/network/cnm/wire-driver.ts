import type { Wanted } from "../../../src/linux/reconciler/index.ts";
import {
  BridgeDriver,
  type DriverEndpoint,
  type DriverJoin,
  type DriverNetwork,
  type DriverUnderlay,
  type JoinResult,
  NativeDriver,
} from "../../../src/network/drivers/index.ts";
import { plainHost } from "../drivers/bridge-facts.ts";

/** A bridge driver whose bridges reach a physical network through ports added by the test. */
export class WireDriver extends NativeDriver {
  readonly name = "wire";
  readonly #bridge = new BridgeDriver(plainHost);

  get capabilities() {
    return this.#bridge.capabilities;
  }

  checkNetwork(network: Omit<DriverNetwork, "pools" | "driverState" | "id">) {
    return this.#bridge.checkNetwork(network);
  }

  override createNetwork(network: Omit<DriverNetwork, "driverState">, others: readonly DriverNetwork[]) {
    return this.#bridge.createNetwork(network, others);
  }

  readonly underlay: DriverUnderlay = {
    of: ({ driverState }) => ({ link: String(driverState.bridge), mtu: 1500 }),
  };

  override join(network: DriverNetwork, endpoint: DriverEndpoint): Promise<JoinResult> {
    return this.#bridge.join(network, endpoint);
  }

  planNetwork(network: DriverNetwork): readonly Wanted[] {
    return this.#bridge.planNetwork(network);
  }

  planEndpoint(network: DriverNetwork, endpoint: DriverEndpoint, join: DriverJoin): readonly Wanted[] {
    return this.#bridge.planEndpoint(network, endpoint, join);
  }
}
