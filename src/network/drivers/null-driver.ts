import type { Wanted } from "../../linux/reconciler/index.ts";
import type { AddressingNeeds, DriverCapabilities, DriverNetwork } from "./contract.ts";
import { NativeDriver } from "./native-driver.ts";
import { rejectUnknownOptions } from "./options.ts";

/** Driver for the `none` network, whose sandboxes have only a loopback interface. */
export class NullDriver extends NativeDriver {
  readonly name: string = "null";
  readonly capabilities: DriverCapabilities = {
    scope: "local",
    needsAddresses: false,
    single: true,
    names: false,
    hostNetns: false,
    imperative: false,
  };

  checkNetwork(network: Pick<DriverNetwork, "options">): AddressingNeeds {
    rejectUnknownOptions(this.name, network.options, []);
    return { skipGateway: [4, 6] };
  }

  planNetwork(): readonly Wanted[] {
    return [];
  }

  planEndpoint(): readonly Wanted[] {
    return [];
  }
}

/** Driver for the `host` network, whose sandboxes share the host's network namespace. */
export class HostDriver extends NullDriver {
  override readonly name: string = "host";
  override readonly capabilities: DriverCapabilities = {
    scope: "local",
    needsAddresses: false,
    single: true,
    names: false,
    hostNetns: true,
    imperative: false,
  };
}
