// What planPolicies() needs to know. No part of a scene may change afterwards, because the plan remembers its results by them.

import type { Family, Id, IpAddress, Prefix } from "../core/index.ts";
import type { Port } from "./decide.ts";
import type { Container } from "./labels.ts";
import type { Policy } from "./policy.ts";
import type { GuardedPort } from "./source-guard.ts";

/** A container's endpoint on a network with policies. */
export interface PolicyEndpoint extends Container {
  readonly id: Id;
  readonly addresses: readonly IpAddress[];
  /** Its port on the network's bridge, and perhaps one on Docker's gateway bridge. None for a container of another host. */
  readonly ports: readonly GuardedPort[];
  /** What the operator allows the container besides its own addresses. */
  readonly further: readonly Prefix[];
}

/** A port of the host on which a proxy may take the clients of a container's port. */
export interface ProxiedPort {
  readonly family: Family;
  /** Undefined stands for all addresses. */
  readonly hostAddress: IpAddress | undefined;
  readonly hostPort: number;
  readonly port: Port;
  /** A port of the routing mesh has several. */
  readonly servers: readonly Container[];
}

/** One network with its policies, as one host has it. */
export interface PolicyScene {
  /** From 1 to mostNetworks. No other network of the host has it. */
  readonly number: number;
  /** Only those that are enforced. */
  readonly policies: readonly Policy[];
  /** The network's own bridge, and then Docker's gateway bridge if some container has a port there. */
  readonly bridges: readonly string[];
  readonly isOverlay: boolean;
  readonly subnets: readonly Prefix[];
  /** Those of all hosts. The client's host judges for the server too, because it knows best who the client is. */
  readonly endpoints: readonly PolicyEndpoint[];
  readonly proxied: readonly ProxiedPort[];
  /** The ports of this host's tasks to which the routing mesh leads. The other nodes reach them. */
  readonly meshed: readonly { readonly address: IpAddress; readonly port: Port }[];
}
