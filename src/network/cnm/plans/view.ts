import { type Id, WeftError } from "../../../core/index.ts";
import type { ForeignChain } from "../../../linux/facts/index.ts";
import type { OwnerId } from "../../../linux/reconciler/index.ts";
import type { Driver } from "../../drivers/index.ts";
import type { TakenPort } from "../../ports/index.ts";

/** The last detected state of third-party firewalls. */
export interface OtherFirewalls {
  /** Base chains that filter forwarded packets. */
  chains: readonly ForeignChain[];
  /** Bridges that connect the host to its LAN. Only tracked if another firewall drops by default. */
  uplinkBridges: readonly string[];
  /** br_netfilter sysctls that weft may disable because no other firewall needs them. */
  idleBridgeNetfilter: readonly string[];
  /** Reconciler owner IDs of the rules and sysctls that weft maintains because of other firewalls. */
  readonly owners: Set<OwnerId>;
  /** Owner IDs whose last firewall update failed, so that each failure is reported only once. */
  readonly failed: Set<OwnerId>;
}

/**
 * Published ports that could not be rebound after a restart, keyed by sandbox or service ID and then by host
 * port. Their NAT rules stay in place, and weft rebinds each port once it is free.
 */
export type LostPorts = Map<Id, ReadonlyMap<string, TakenPort>>;

/** Looks up a network driver. Throws DRIVER_NOT_FOUND. */
export function driverOf(
  { drivers }: { readonly drivers: ReadonlyMap<string, Driver> },
  name: string,
): Driver {
  return drivers.get(name) ?? throwUnknown("driver", name, drivers);
}

/** Throws DRIVER_NOT_FOUND, listing the known drivers and any plugin paths that were searched. */
export function throwUnknown(
  what: string,
  name: string,
  known: ReadonlyMap<string, unknown>,
  cause?: WeftError,
): never {
  const others = [...known.keys()].filter((one) => one !== name).sort();
  const reason = cause === undefined ? "" : `: ${cause.message}`;
  throw new WeftError(
    "DRIVER_NOT_FOUND",
    `could not find ${what} ${JSON.stringify(name)} (available: ${others.join(", ")})${reason}`,
    { cause },
  );
}
