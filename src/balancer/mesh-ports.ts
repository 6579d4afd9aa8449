import { createHash } from "node:crypto";
import { addressFromBytes, type IpAddress, isIpv4 } from "../core/index.ts";
import type { MeshPort, VirtualService } from "./virtual-service.ts";

/** Returns all ports of a service in the routing mesh. Those without `on` are open at all addresses. */
export function meshPortsOf({
  ports,
  boundPorts = [],
}: Pick<VirtualService, "ports" | "boundPorts">): readonly (MeshPort & { readonly on?: string })[] {
  return [...ports, ...boundPorts];
}

/** Whether a service has a port in the routing mesh. */
export function hasMeshPorts(service: Pick<VirtualService, "ports" | "boundPorts">): boolean {
  return meshPortsOf(service).length > 0;
}

/**
 * Returns the IPv4 address at which the proxy reaches a port of the mesh that is open at one address. Each IPv6 address gets an
 * address in 127.128.0.0/10, because another service may have the same port at 127.0.0.1.
 */
export function addressForProxy(hostAddress: IpAddress): IpAddress {
  if (isIpv4(hostAddress)) return hostAddress;
  const [second = 0, third = 0, fourth = 0] = createHash("sha256").update(hostAddress).digest();
  return addressFromBytes(Uint8Array.of(127, 128 + (second % 64), third, fourth));
}
