import { z } from "zod";
import type { IpAddress } from "../core/index.ts";
import { AddressText, arrayOf, IdText, recordOf } from "../store/index.ts";

/** A port of the routing mesh. */
export const MeshPort = recordOf({
  protocol: z.enum(["tcp", "udp", "sctp"]),
  hostPort: z.number(),
  /** The port in the tasks. */
  port: z.number(),
});
export type MeshPort = z.infer<typeof MeshPort>;

/** A port of the routing mesh on one host. Without `hostAddress`, it is open at all of the host's addresses. */
export const OpenMeshPort = recordOf({ ...MeshPort.unwrap().shape, hostAddress: AddressText.optional() });
export type OpenMeshPort = z.infer<typeof OpenMeshPort>;

/** A service on one network, as its clients see it: names, virtual IPs (VIPs) and ports. */
export const VirtualService = recordOf({
  /** A service on several networks has another id on each network. */
  id: IdText,
  network: IdText,
  name: z.string(),
  aliases: arrayOf(z.string()),
  /** The containers of this stack find the service before others with the same alias. */
  stack: z.string().optional(),
  /** One for each address family of the network. Without VIPs, the names lead to the tasks' own addresses. */
  vips: arrayOf(AddressText),
  /** With `client`, all connections from one address lead to the same task. */
  balance: z.enum(["round-robin", "client"]),
  /**
   * The ports that every host leads to the tasks' addresses in this network. While an update moves the tasks' default route to another
   * network, the service has the same ports on both.
   */
  ports: arrayOf(MeshPort),
  /**
   * More such ports, which are open only at the addresses that the selector `on` chooses. They have a list of their own, because an
   * older node ignores unknown fields, and would open them at all addresses. meshPortsOf() returns both lists.
   */
  boundPorts: arrayOf(recordOf({ ...MeshPort.unwrap().shape, on: z.string() })).optional(),
});
export type VirtualService = z.infer<typeof VirtualService>;

/** The part that a task's endpoint has in a service. Other hosts tell it by gossip, so this schema has limits and drops unknown fields. */
export const Backend = z
  .object({
    /** The id of the {@link VirtualService}. */
    service: IdText,
    /** The endpoint's share of new connections, from 1 to 100. 0 while the task drains: its open connections go on. */
    weight: z.int().min(0).max(100),
    /** Set if the task has its default route on another network. It cannot answer the routing mesh by this endpoint. */
    secondary: z.literal(true).optional(),
    /** Set, with the weight 0, until the task is ready. It gets no connection, even if the service has no other task. */
    isStarting: z.literal(true).optional(),
  })
  .readonly();
export type Backend = z.infer<typeof Backend>;

/** An address that takes new connections of a service. */
export interface Target {
  readonly address: IpAddress;
  /** A whole number, at least 1. */
  readonly weight: number;
}
