import { createHash } from "node:crypto";
import { addressFromBytes, type IpAddress, isIpv4 } from "../../core/index.ts";
import type { VirtualService } from "./virtual-service.ts";

export function hasMeshPorts(service: Pick<VirtualService, "ports">): boolean {
  return service.ports.length > 0;
}

/**
 * Returns the IPv4 address that the proxy uses to reach a mesh port bound to `hostAddress`. IPv6 addresses
 * are hashed into 127.128.0.0/10, because another service may publish the same port on 127.0.0.1.
 */
export function addressForProxy(hostAddress: IpAddress): IpAddress {
  if (isIpv4(hostAddress)) return hostAddress;
  const [second = 0, third = 0, fourth = 0] = createHash("sha256").update(hostAddress).digest();
  return addressFromBytes(Uint8Array.of(127, 128 + (second % 64), third, fourth));
}
