import type { Id } from "../../../core/index.ts";
import { type HostPort, hostPortsConflict } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import { isTaken } from "../plans/ports/taken-ports.ts";

const probe = "probe" as Id; // holders are only compared

/**
 * Describes the process that would keep weft from publishing one port on the `wanted` addresses, by briefly
 * reserving it. Ignores what weft already publishes. Throws KernelError.
 */
export function processOnPort(
  { hostPorts, facts }: CnmContext,
  wanted: readonly HostPort[],
): string | undefined {
  const published = hostPorts.bindings;
  const bindings = wanted
    .filter((one) => !published.some((other) => hostPortsConflict(one, other)))
    .map((one) => ({ ...one, port: 0 }));
  const taken = hostPorts.reserve(probe, bindings).find(isTaken)?.binding;
  hostPorts.release(probe, bindings);
  if (taken === undefined) return undefined;
  const { protocol, hostPort } = taken;
  const users = protocol === "udp" ? facts.udpPortUsers(hostPort) : facts.tcpPortUsers(hostPort);
  return users[0] ?? "another process";
}
