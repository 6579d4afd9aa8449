import { WeftError } from "../core/index.ts";
import type { HostFacts } from "../linux/facts/index.ts";
import { tunnelPorts } from "../network/drivers/index.ts";

/**
 * Throws PORT_IN_USE if another process uses one of the overlay's UDP ports. weft could not bind the port,
 * and its firewall rules would drop that process's traffic.
 */
export function checkTunnelPorts(facts: Pick<HostFacts, "udpPortUsers">, dataPort: number): void {
  const { clear, encrypted } = tunnelPorts(dataPort);
  for (const port of [clear, encrypted]) {
    const users = facts.udpPortUsers(port);
    if (users.length === 0) continue;
    throw new WeftError(
      "PORT_IN_USE",
      `the cluster requires UDP ports ${clear} and ${encrypted}, but ${port} is in use by ${users.join(" and ")}. Free the port, or create the cluster with a different --data-path-port`,
    );
  }
}

/** Throws PORT_IN_USE if the UDP port is taken, even by weft. `advice` suggests an alternative. */
export function checkWireguardPort(
  facts: Pick<HostFacts, "udpPortUsers">,
  port: number,
  advice: string,
): void {
  const users = facts.udpPortUsers(port);
  if (users.length > 0)
    throw new WeftError(
      "PORT_IN_USE",
      `WireGuard requires UDP port ${port}, which is in use by ${users.join(" and ")}. Free the port, or ${advice}`,
    );
}

/** Throws INVALID_OPTION if the gossip port conflicts with a tunnel port. */
export function checkGossipPort(dataPort: number, gossipPort: number): void {
  const { clear, encrypted } = tunnelPorts(dataPort);
  if (gossipPort !== clear && gossipPort !== encrypted) return;
  throw new WeftError(
    "INVALID_OPTION",
    `UDP ports ${clear} and ${encrypted} are reserved for overlay networks. Choose a different --gossip-port or --data-path-port`,
  );
}
