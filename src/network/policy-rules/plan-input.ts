// Inputs to `planPolicies`. They must be immutable, because the planner caches results by object identity.

import type { Family, Id, IpAddress, Prefix } from "../../core/index.ts";
import type { Port } from "./decide.ts";
import type { PolicyContainer } from "./labels.ts";
import type { Policy } from "./policy.ts";
import type { GuardedPort } from "./source-guard.ts";

/** A container's endpoint on a network with policies. */
export interface PolicyEndpoint extends PolicyContainer {
  readonly id: Id;
  readonly addresses: readonly IpAddress[];
  /** The container's ports on this network's bridge and Docker's gateway bridge. Empty if remote. */
  readonly ports: readonly GuardedPort[];
  /** Extra addresses that the operator allows the container to use. */
  readonly extra: readonly Prefix[];
}

/** A published host port whose clients may reach the container through the userland proxy. */
export interface ProxiedPort {
  readonly family: Family;
  /** Undefined means all addresses. */
  readonly hostAddress: IpAddress | undefined;
  readonly hostPort: number;
  readonly port: Port;
  /** The other target ports that backends still use during an update. */
  readonly oldPorts?: readonly number[];
  /** The backend containers. A routing mesh port can have more than one. */
  readonly servers: readonly PolicyContainer[];
}

/** One host's view of a network and its policies. */
export interface PolicyInput {
  /** Between 1 and `maxNetworks`, and unique among the host's networks. */
  readonly number: number;
  /** Excludes policies in audit mode. */
  readonly policies: readonly Policy[];
  /** The network's bridge, followed by Docker's gateway bridge if any container is attached to it. */
  readonly bridges: readonly string[];
  readonly isOverlay: boolean;
  readonly subnets: readonly Prefix[];
  /**
   * Endpoints on all hosts. The client's host also evaluates the server's ingress rules, because it can
   * identify the client most reliably.
   */
  readonly endpoints: readonly PolicyEndpoint[];
  readonly proxied: readonly ProxiedPort[];
  /** Ports of local tasks that back the routing mesh. Other nodes are always allowed to reach them. */
  readonly meshed: readonly { readonly address: IpAddress; readonly port: Port }[];
}
