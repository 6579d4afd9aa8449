import { z } from "zod";
import type { Id, InterfaceAddress } from "../../core/index.ts";
import { AddressText, recordOf } from "../../store/index.ts";
import { answerReader } from "../answers.ts";
import { BridgeAnswer } from "../bridge/facts.ts";
import type { DriverNetwork } from "../contract.ts";
import type { TunnelEnds } from "../firewall/overlay-guard.ts";
import type { Encryption } from "./encryption.ts";
import type { Wireguard } from "./wireguard.ts";

/** What this host is in its cluster. */
const OverlayNode = recordOf({
  /** The address of this host's end of all tunnels (VTEP). The other hosts have addresses of the same family. */
  vtep: AddressText,
  /** The cluster's data path port, from which the UDP ports of the tunnels on all hosts follow. */
  port: z.number(),
  /** The number of this host in the cluster, 1 to 65535. */
  number: z.number(),
  /** The MTU between the hosts, in bytes. */
  mtu: z.number(),
});
export type OverlayNode = z.infer<typeof OverlayNode>;

/** The facts about the cluster that the overlay driver needs, and the controller for the cluster's other networks. */
export interface OverlayFacts {
  /** Returns what this host is now. Throws a WeftError if it is in no cluster; then it has no overlay network either. */
  node(): OverlayNode;
  /** Returns the ends of the tunnels on all hosts now. Undefined if this host is in no cluster. */
  tunnelEnds(): TunnelEnds | undefined;
  /** Returns what this host needs for encrypted networks now. Undefined if it is on none. */
  encryption(): Encryption | undefined;
  /** Returns this host's WireGuard link as it should be now. Undefined unless its cluster uses WireGuard. */
  wireguard(): Wireguard | undefined;
  /**
   * Called before an endpoint joins. Returns this host's own addresses in the network, one for each of its subnets. No other
   * host has them. When it resolves, this host has heard of the network's endpoints on other hosts.
   */
  joinNetwork(network: DriverNetwork, endpoint: Id): Promise<readonly InterfaceAddress[]>;
  /** Like {@link joinNetwork}, for a network of another driver. The host needs no address there. */
  hearOf(network: Id, endpoint: Id): Promise<void>;
  /** Returns why this host lacks the cluster's network with this name or id. Undefined if the cluster has no such network. */
  whyAbsent(network: string): unknown;
  /** Called after an endpoint has left, or could not join. */
  leaveNetwork(network: DriverNetwork, endpoint: Id): void;
}

/** The facts that an overlay network's plans rely on. They are kept in the network's record. */
const OverlayAnswer = recordOf({
  ...BridgeAnswer.unwrap().shape,
  node: OverlayNode,
});
export type OverlayAnswer = z.infer<typeof OverlayAnswer>;

/** Returns the answer that the driver gave when it created the network. */
export const overlayAnswerOf = answerReader(OverlayAnswer);

/**
 * Returns an id for a host's own address in a network, as if it were an endpoint. It is the same after a restart, and it
 * does not meet the random ids of endpoints.
 */
export function hostEndpointId(network: Id, number: number): Id {
  return `${network.slice(0, -4)}${number.toString(16).padStart(4, "0")}` as Id; // still 64 hexadecimal digits
}
