import { type IpAddress, WeftError } from "../../core/index.ts";
import type { FilledTask } from "../placeholders.ts";

/** Returns the host's present addresses that a port's `HostAddress` chooses. */
export type AddressesOf = (selector: string) => readonly IpAddress[];

/**
 * Returns a task whose ports of mode `host` name this host's addresses, in place of interfaces and subnets. Throws
 * HOST_ADDRESS_MISSING, because a running container cannot get the port later.
 */
export function withHostAddresses(task: FilledTask, addressesOf: AddressesOf): FilledTask {
  const ports = task.ports.flatMap((port) => {
    if (port.HostAddress === undefined) return port;
    const addresses = addressesOf(port.HostAddress);
    if (addresses.length > 0) return addresses.map((HostAddress) => ({ ...port, HostAddress }));
    throw new WeftError(
      "HOST_ADDRESS_MISSING",
      `the node has no address that matches ${port.HostAddress}, for port ${port.Published}/${port.Protocol}: add the address, or choose other nodes by a constraint`,
    );
  });
  return { ...task, ports };
}
