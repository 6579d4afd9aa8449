import { type Id, WeftError } from "../../core/index.ts";
import type { Driver } from "../../drivers/index.ts";
import type { AllocatedPool, SubnetConfig } from "../../ipam/index.ts";
import type { NetworkRecord } from "../records/records.ts";

/** The options of a new network. */
export interface NetworkOptions {
  /** The id of a network that other hosts have too. Default: a new id. */
  readonly id?: Id;
  /** The pools that a cluster's managers have allocated. The network then has the scope `global`, whatever its driver is. */
  readonly pools?: readonly AllocatedPool[];
  /** Driver options by their full names, such as `com.docker.network.bridge.name`. */
  readonly options?: Readonly<Record<string, string>>;
  readonly labels?: Readonly<Record<string, string>>;
  /** Whether endpoints get IPv4 addresses. Default: true. */
  readonly ipv4?: boolean;
  /** Whether endpoints get IPv6 addresses. Default: false. */
  readonly ipv6?: boolean;
  /** Whether to isolate the network from the outside. Default: false. */
  readonly internal?: boolean;
  /** Whether containers that belong to no service may join the network, in a cluster. Default: false. */
  readonly attachable?: boolean;
  /**
   * Whether to create a configuration network: options for other networks, without any object on the host. Default:
   * false.
   */
  readonly configOnly?: boolean;
  /**
   * The name or id of a configuration network. The new network takes its options from there and can have none of its
   * own.
   */
  readonly configFrom?: string;
  /** `local` or `global`. Default: the driver's scope. */
  readonly scope?: string;
  readonly ipam?: {
    /** The name of the IPAM driver. Default: `default`. */
    readonly driver?: string;
    readonly options?: Readonly<Record<string, string>>;
    /** At most one subnet per family. For a family without one, IPAM chooses a free subnet. */
    readonly subnets?: readonly SubnetConfig[];
  };
  readonly signal?: AbortSignal;
}

/**
 * Checks the requested scope and returns the network's scope. Throws NETWORK_SCOPE if the driver does not support it,
 * and INVALID_OPTION if it is not a scope. The first message is Docker's (moby: daemon/libnetwork/controller.go,
 * NewNetwork).
 */
export function scopeOf(
  { name, capabilities }: Pick<Driver, "name" | "capabilities">,
  wanted: string | undefined,
): NetworkRecord["scope"] {
  if (wanted === undefined || wanted === "" || wanted === capabilities.scope) return capabilities.scope;
  switch (wanted) {
    case "local":
      throw new WeftError("NETWORK_SCOPE", `cannot downgrade network scope for ${name} networks`);
    case "global":
      throw new WeftError(
        "NETWORK_SCOPE",
        `cannot upgrade network scope for ${name} networks: they live on one host`,
      );
    case "swarm":
      throw new WeftError("NETWORK_SCOPE", "cannot create a swarm scoped network when swarm is not active");
    default:
      throw new WeftError(
        "INVALID_OPTION",
        `invalid network scope ${JSON.stringify(wanted)}: it should be ${capabilities.scope}`,
      );
  }
}
