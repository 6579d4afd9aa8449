import type { HostPort } from "./port-binding.ts";

/** The result of an attempt to reserve a host port. */
export type OpenedPort =
  /** `fd` is undefined if the kernel does not support the protocol, so there is nothing to reserve. */
  | { readonly kind: "open"; readonly fd: number | undefined }
  /** Another process is using the port. */
  | { readonly kind: "taken" }
  /** The host does not have this address or does not support its family. */
  | { readonly kind: "no-address" };

/** The same port on 0.0.0.0 and ::. */
export interface DualStackPort {
  readonly protocol: "tcp" | "udp";
  readonly hostPort: number;
}

/** Reserves host ports so that other processes cannot use them. See {@link LinuxPortSockets}. */
export interface PortSockets {
  /** Runs `work`, which opens about `count` ports, performing the shared setup only once. */
  batch<T>(count: number, work: () => T): T;
  /**
   * Reserves one port. Must be called inside {@link batch}. With `early`, the address need not exist yet, and
   * the port becomes reachable once it does. Throws KernelError for failures not specific to this port.
   */
  open(hostPort: HostPort, options?: { readonly early: boolean }): OpenedPort;
  /**
   * Reserves a port on 0.0.0.0 and :: with one dual-stack socket. Must be called inside {@link batch}.
   * Returns undefined on failure; call {@link open} per family to find out why. Throws KernelError for
   * failures not specific to this port.
   */
  openDualStack(port: DualStackPort): number | undefined;
  /** Releases a port. */
  close(fd: number): void;
}
