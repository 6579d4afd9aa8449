import { type Clock, familyOf, type IpAddress, type MacAddress } from "../../../core/index.ts";
import { isKernelError } from "../kernel-error.ts";
import type { ClaimListener } from "./claim-listener.ts";
import type { AddressClaim } from "./claims.ts";
import { probeFrame } from "./frames.ts";

/** How often to poll for received frames. */
export const framePollMs = 10;

/** Watches for IP conflicts between the time an address is probed and the time it is assigned. */
export interface AddressGuard {
  /** Returns the guarded addresses that another host has been seen using or claiming. */
  conflicts(): readonly AddressConflict[];
  /** Stops listening. Idempotent. */
  end(): void;
}

/** An address that another host on the link is using or about to claim. */
export interface AddressConflict {
  readonly address: IpAddress;
  readonly mac: MacAddress;
}

/** A no-op guard that never reports a conflict. */
export const noGuard: AddressGuard = { conflicts: () => [], end: () => {} };

/**
 * Returns a handler that records other hosts' claims on the probed addresses in `conflicts`. `mac` is the source
 * MAC address of our probes. Claims from the MAC addresses in `ours` are ignored.
 *
 * If two hosts probe for the same address simultaneously, the lower MAC address wins. RFC 5227 §2.1.1 has
 * both hosts back off, but two hosts allocating sequentially from the same range would then collide on every
 * address. The winner sends an extra probe, in case the other host started listening after the last one.
 */
export function claimRecorder(
  listener: ClaimListener,
  mac: MacAddress,
  ours: readonly MacAddress[],
  conflicts: Map<IpAddress, MacAddress>,
): (claim: AddressClaim) => void {
  return (claim) => {
    const { address } = claim;
    if (claim.mac === mac || ours.includes(claim.mac) || conflicts.has(address)) return;
    if (claim.claim === "probes" && claim.mac > mac)
      listener.send(familyOf(address), probeFrame(mac, address));
    else conflicts.set(address, claim.mac);
  };
}

/** Polls for frames until the signal aborts. Rejects with KernelError or the error from `clock.sleep`. */
export async function keepListening(
  listener: ClaimListener,
  clock: Pick<Clock, "sleep">,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    readIfUp(listener);
    await clock.sleep(framePollMs, signal);
  }
}

/** Reads pending frames, ignoring errors from a link that is down or deleted. Throws KernelError. */
export function readIfUp(listener: ClaimListener): void {
  try {
    listener.read();
  } catch (error) {
    if (!isLinkLost(error)) throw error;
  }
}

/** Whether the error means that the link is down or has been deleted. */
export function isLinkLost(error: unknown): boolean {
  return isKernelError(error, "ENETDOWN", "ENODEV", "ENXIO");
}
