import type { Id, IpAddress } from "../core/index.ts";
import type { PortProtocol } from "../ports/index.ts";

/** A service on one network, as its clients see it: names, virtual IPs (VIPs) and ports. */
export interface VirtualService {
  /** A service on several networks has another id on each network. */
  readonly id: Id;
  readonly network: Id;
  readonly name: string;
  readonly aliases: readonly string[];
  /** One for each address family of the network. Without VIPs, the names lead to the tasks' own addresses. */
  readonly vips: readonly IpAddress[];
  /** With `client`, all connections from one address lead to the same task. */
  readonly balance: "round-robin" | "client";
  /** The ports that every host leads to the tasks' addresses in this network. */
  readonly ports: readonly MeshPort[];
}

/** A port of the routing mesh. */
export interface MeshPort {
  readonly protocol: PortProtocol;
  readonly hostPort: number;
  /** The port in the tasks. */
  readonly port: number;
}

/** The part that a task's endpoint has in a service. */
export interface Backend {
  /** The id of the {@link VirtualService}. */
  readonly service: Id;
  /** The endpoint's share of new connections, from 1 to 100. 0 while the task drains: its open connections go on. */
  readonly weight: number;
}

/** An address that takes new connections of a service. */
export interface Target {
  readonly address: IpAddress;
  /** A whole number, at least 1. */
  readonly weight: number;
}
