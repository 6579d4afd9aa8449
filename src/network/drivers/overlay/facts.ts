import { z } from "zod";
import type { Id, InterfaceAddress } from "../../../core/index.ts";
import { AddressText, recordOf } from "../../../core/store/index.ts";
import { BridgeState } from "../bridge/facts.ts";
import type { DriverNetwork } from "../contract.ts";
import type { TunnelEnds } from "../firewall/overlay-guard.ts";
import { stateReader } from "../results.ts";
import type { EncryptionConfig } from "./encryption.ts";
import type { WireguardConfig } from "./wireguard.ts";

/** This host's overlay identity and settings. */
const OverlayNode = recordOf({
  /** This host's tunnel endpoint (VTEP) address. All hosts use the same address family. */
  vtep: AddressText,
  /** The cluster's data path port, from which the tunnel UDP ports are derived. */
  port: z.number(),
  /** This host's node number, 1 to 65535. */
  number: z.number(),
  /** The underlay MTU between hosts. */
  mtu: z.number(),
});
export type OverlayNode = z.infer<typeof OverlayNode>;

/** Cluster state used by the overlay driver, and by the controller for other cluster-wide networks. */
export interface OverlayFacts {
  /** Returns this host's current overlay settings. Throws a WeftError if it isn't in a cluster. */
  node(): OverlayNode;
  /** Returns the current VTEPs of all hosts, or undefined if this host isn't in a cluster. */
  tunnelEnds(): TunnelEnds | undefined;
  /** Returns the current IPsec configuration, or undefined if this host has no encrypted networks. */
  encryption(): EncryptionConfig | undefined;
  /** Returns the desired WireGuard configuration, or undefined if the cluster doesn't use WireGuard. */
  wireguard(): WireguardConfig | undefined;
  /**
   * Called before an endpoint joins. Returns this host's unique addresses on the network, one per subnet.
   * Resolves once the network's remote endpoints have been received.
   */
  joinNetwork(network: DriverNetwork, endpoint: Id): Promise<readonly InterfaceAddress[]>;
  /** Like {@link joinNetwork}, but for other drivers' networks, where the host needs no address. */
  subscribe(network: Id, endpoint: Id): Promise<void>;
  /** Returns why a cluster network (by name or ID) is missing here, or undefined if it doesn't exist. */
  whyAbsent(network: string): unknown;
  /** Called after an endpoint leaves or fails to join. */
  leaveNetwork(network: DriverNetwork, endpoint: Id): void;
}

/** The host facts that an overlay network's plans depend on, stored in the network record. */
const OverlayState = recordOf({
  ...BridgeState.unwrap().shape,
  node: OverlayNode,
});
export type OverlayState = z.infer<typeof OverlayState>;

/** Returns an overlay network's stored driver state. */
export const overlayStateOf = stateReader(OverlayState);

/**
 * Returns a pseudo endpoint ID for a host's address on a network. It is stable across restarts and won't
 * collide with the random IDs of real endpoints.
 */
export function hostEndpointId(network: Id, number: number): Id {
  return `${network.slice(0, -4)}${number.toString(16).padStart(4, "0")}` as Id; // still 64 hexadecimal digits
}
