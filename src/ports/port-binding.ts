import { familyOf, type IpAddress, isIpv6, WeftError } from "../core/index.ts";
import type { PortBinding } from "./port-records.ts";

/** The highest port number. The lowest is 1. */
export const maxPort = 65_535;

/** Whether `address` is 0.0.0.0 or ::, the unspecified address of its family. */
export function isUnspecified(address: IpAddress): boolean {
  return address === "0.0.0.0" || address === "::";
}

/** Formats `address:port`, with an IPv6 address in brackets. */
export function formatSocketAddress(address: IpAddress, port: number): string {
  return isIpv6(address) ? `[${address}]:${port}` : `${address}:${port}`;
}

/** A published port with the address of the sandbox. */
export interface PublishedPort extends PortBinding {
  /** The sandbox's address. If its family is not that of `hostAddress`, only a proxy can serve the port. */
  readonly target: IpAddress;
}

/** Identifies a reservation. Two sockets cannot have the same host port. */
export type HostPort = Pick<PortBinding, "protocol" | "hostAddress" | "hostPort">;

/** Formats a host port as `0.0.0.0:80/tcp`. */
export function formatHostPort({ protocol, hostAddress, hostPort }: HostPort): string {
  return `${formatSocketAddress(hostAddress, hostPort)}/${protocol}`;
}

/** The reason why a host port cannot be reserved. */
export interface Refusal {
  readonly hostPort: HostPort;
  readonly why: "published" | "taken" | "no-address";
}

/**
 * Returns PORT_IN_USE or HOST_ADDRESS_MISSING. The messages begin like Docker's, because users search for those texts
 * (moby: daemon/libnetwork/portallocator/portallocator.go, alreadyAllocatedErr; osallocator_linux.go, bindTCPOrUDP).
 */
export function refusalError({ hostPort, why }: Refusal): WeftError {
  const details = { ...hostPort };
  if (why === "published") {
    const where = formatSocketAddress(hostPort.hostAddress, hostPort.hostPort);
    return new WeftError("PORT_IN_USE", `Bind for ${where} failed: port is already allocated`, { details });
  }
  const failed = `failed to bind host port ${formatHostPort(hostPort)}`;
  if (why === "taken") return new WeftError("PORT_IN_USE", `${failed}: address already in use`, { details });
  return new WeftError(
    "HOST_ADDRESS_MISSING",
    `${failed}: cannot assign requested address: the host has no address ${hostPort.hostAddress}: if it gets the address later, set net.ipv${familyOf(hostPort.hostAddress)}.ip_nonlocal_bind=1`,
    { details },
  );
}
