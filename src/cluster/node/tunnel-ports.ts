import { WeftError } from "../../core/index.ts";
import { tunnelPorts } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";

/**
 * Throws PORT_IN_USE if another program has a port of the tunnels of a cluster with this data path port. The guard would drop that
 * program's packets, and a program's socket keeps weft's tunnels from coming up.
 */
export function refuseTakenPorts(facts: Pick<HostFacts, "udpPortUsers">, dataPort: number): void {
  const { clear, encrypted } = tunnelPorts(dataPort);
  for (const port of [clear, encrypted]) {
    const users = facts.udpPortUsers(port);
    if (users.length === 0) continue;
    throw new WeftError(
      "PORT_IN_USE",
      `the cluster needs the UDP ports ${clear} and ${encrypted} for itself, but ${port} is in use by ${users.join(" and ")}: free the port, or create the cluster with another --data-path-port`,
    );
  }
}

/** Throws PORT_IN_USE if anything has this UDP port, also weft's own link. `advice` names a second way out. */
export function refuseTakenWireguardPort(
  facts: Pick<HostFacts, "udpPortUsers">,
  port: number,
  advice: string,
): void {
  const users = facts.udpPortUsers(port);
  if (users.length > 0)
    throw new WeftError(
      "PORT_IN_USE",
      `WireGuard needs the UDP port ${port}, but it is in use by ${users.join(" and ")}: free the port, or ${advice}`,
    );
}

/** Throws INVALID_OPTION if the gossip of a new cluster would need a port of its tunnels. */
export function refuseSharedPort(dataPort: number, gossipPort: number): void {
  const { clear, encrypted } = tunnelPorts(dataPort);
  if (gossipPort !== clear && gossipPort !== encrypted) return;
  throw new WeftError(
    "INVALID_OPTION",
    `overlay networks need the UDP ports ${clear} and ${encrypted}: choose another --gossip-port or --data-path-port`,
  );
}
