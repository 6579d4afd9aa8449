import { familyOf, type IpAddress, isIpv6, WeftError } from "../../core/index.ts";
import type { PortBinding } from "./port-records.ts";

export function isUnspecified(address: IpAddress): boolean {
  return address === "0.0.0.0" || address === "::";
}

/** Formats `address:port`, with an IPv6 address in brackets. */
export function formatSocketAddress(address: IpAddress, port: number): string {
  return isIpv6(address) ? `[${address}]:${port}` : `${address}:${port}`;
}

/** A port binding together with the container address that it forwards to. @experimental */
export interface PublishedPort extends PortBinding {
  /** The container's address. If its family differs from `hostAddress`, the port needs the proxy. */
  readonly target: IpAddress;
}

/** Uniquely identifies a port reservation. */
export type HostPort = Pick<PortBinding, "protocol" | "hostAddress" | "hostPort">;

/** Formats a host port as `0.0.0.0:80/tcp`. */
export function formatHostPort({ protocol, hostAddress, hostPort }: HostPort): string {
  return `${formatSocketAddress(hostAddress, hostPort)}/${protocol}`;
}

/** Why a host port could not be reserved. */
export interface BindFailure {
  readonly hostPort: HostPort;
  readonly why: "published" | "taken" | "no-address";
}

/**
 * Builds a PORT_IN_USE or HOST_ADDRESS_MISSING error. The messages start with Docker's wording because users
 * search for it (moby: daemon/libnetwork/portallocator/portallocator.go, alreadyAllocatedErr;
 * osallocator_linux.go, bindTCPOrUDP).
 */
export function bindError({ hostPort, why }: BindFailure): WeftError {
  const details = { ...hostPort };
  if (why === "published") {
    const where = formatSocketAddress(hostPort.hostAddress, hostPort.hostPort);
    return new WeftError("PORT_IN_USE", `Bind for ${where} failed: port is already allocated`, { details });
  }
  const failed = `failed to bind host port ${formatHostPort(hostPort)}`;
  if (why === "taken") return new WeftError("PORT_IN_USE", `${failed}: address already in use`, { details });
  return new WeftError(
    "HOST_ADDRESS_MISSING",
    `${failed}: cannot assign requested address. ${hostPort.hostAddress} is not assigned to this host. If it will be added later, set net.ipv${familyOf(hostPort.hostAddress)}.ip_nonlocal_bind=1`,
    { details },
  );
}
