import type { InterfaceAddress } from "../../../core/index.ts";
import type { AddressConflict } from "../../../linux/kernel/index.ts";

/** A background event. `what` identifies the affected object or owner. */
export type ControllerEvent =
  /** A deleted object could not be removed from the kernel. Retried on the next repair or startup. */
  | { readonly event: "removal-failed"; readonly what: string; readonly error: unknown }
  /**
   * weft failed to restore host state at startup, or failed to restore a sandbox's DNS server after a
   * resolver crash.
   */
  | { readonly event: "restore-failed"; readonly what: string; readonly error: unknown }
  /** A background store write failed. It is retried with the next write, unless it is invalid. */
  | { readonly event: "write-failed"; readonly what: string; readonly error: unknown }
  /** Another process holds a sandbox's or service's host port. Also reported by `drift()`. */
  | { readonly event: "port-lost"; readonly what: string; readonly error: unknown }
  /**
   * weft repaired objects that another process had modified. `what` lists each affected sandbox or network
   * with the change, such as `web on front: link deleted`. `by` is the process that modified nftables rules,
   * if known.
   */
  | { readonly event: "repaired"; readonly by: string | undefined; readonly what: readonly string[] }
  /** Another process modified one of weft's objects, and the repair failed. */
  | { readonly event: "repair-failed"; readonly what: string; readonly error: unknown }
  /** weft failed to update a network or sandbox in response to a host or cluster change. */
  | { readonly event: "follow-failed"; readonly what: string; readonly error: unknown }
  /** The kernel rejected an optional sysctl, and weft continues without it. */
  | { readonly event: "tuning-skipped"; readonly what: string; readonly error: unknown }
  /** weft left host settings in place that it no longer needs. `what` explains which ones and why. */
  | { readonly event: "settings-kept"; readonly what: string }
  /** Announcing an address or flushing stale conntrack entries failed. */
  | { readonly event: "effect-failed"; readonly what: string; readonly error: unknown }
  /**
   * The addresses chosen for an endpoint (`conflicts`) are in use by other machines on the link, so it was
   * assigned different ones (`taken`).
   */
  | {
      readonly event: "address-conflict";
      readonly what: string;
      readonly conflicts: readonly AddressConflict[];
      readonly taken: readonly InterfaceAddress[];
    }
  /**
   * This host's outbound IPsec SAs were deleted. They can't be recreated with the same keys, so the node must
   * rekey by starting a new epoch. See `OverlayNode`.
   */
  | { readonly event: "states-lost" }
  /** The DNS thread crashed or failed to start. It is restarted automatically. */
  | { readonly event: "resolver-crashed"; readonly error: unknown }
  /** The port proxy thread crashed or failed to start. It is restarted automatically. */
  | { readonly event: "proxies-crashed"; readonly error: unknown };
