import { type IpAddress, WeftError } from "../../core/index.ts";
import type { FilledTask } from "../model/placeholders.ts";

/** Returns the current host addresses that match a port's `HostAddress` selector. */
export type AddressesOf = (selector: string) => readonly IpAddress[];

/**
 * Resolves the interface and subnet selectors in a task's host-mode ports to concrete addresses. Throws
 * HOST_ADDRESS_MISSING if none match, because ports cannot be added to a running container.
 */
export function withHostAddresses(task: FilledTask, addressesOf: AddressesOf): FilledTask {
  const ports = task.ports.flatMap((port) => {
    if (port.HostAddress === undefined) return port;
    const addresses = addressesOf(port.HostAddress);
    if (addresses.length > 0) return addresses.map((HostAddress) => ({ ...port, HostAddress }));
    throw new WeftError(
      "HOST_ADDRESS_MISSING",
      `cannot publish port ${port.Published}/${port.Protocol}: the node has no address that matches ${port.HostAddress}. Add the address, or use a placement constraint to select other nodes`,
    );
  });
  return { ...task, ports };
}
