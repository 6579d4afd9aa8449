import { type Family, familyOf, type IpAddress } from "../../../core/index.ts";
import { isKernelError, unlessErrno } from "../kernel-error.ts";
import { inNetns } from "../netns.ts";
import * as sys from "../syscalls.ts";
import { claimFilter } from "./claim-filter.ts";
import { type AddressClaim, readClaim } from "./claims.ts";
import { allNodesMac, ETH_P_ARP, ETH_P_IPV6, solicitedNodeMac } from "./frames.ts";
import { AF_PACKET, joinMulticast, leaveMulticast, linkLayerAddress } from "./packet-socket.ts";

/** Bytes to read from each frame, enough for any ARP or NDP message of interest. */
const frameBytes = 2048;
/** Maximum frames to read from a socket per poll, so that a packet flood can't block the event loop. */
const maxFramesPerRead = 256;

/** A subscription to ARP or NDP claims on a set of addresses. */
export interface ClaimSubscription {
  readonly addresses: readonly IpAddress[];
  readonly onClaim: (claim: AddressClaim) => void;
}

// One receive buffer is enough, because each frame is decoded before the next is read.
const received = Buffer.allocUnsafe(frameBytes);

/**
 * Sends probes and listens for address claims on one link. The link doesn't need an IP address or promiscuous
 * mode.
 *
 * Subscriptions share one packet socket per address family, because closing a packet socket blocks for an RCU
 * grace period.
 */
export class ClaimListener {
  readonly #netnsFd: number;
  readonly #index: number;
  readonly #sockets = new Map<Family, number>();
  readonly #filters = new Map<Family, Buffer>();
  readonly #subscriptions = new Set<ClaimSubscription>();
  readonly #byAddress: Readonly<Record<Family, Map<IpAddress, Set<ClaimSubscription>>>> = {
    4: new Map(),
    6: new Map(),
  };

  constructor(netnsFd: number, index: number) {
    this.#netnsFd = netnsFd;
    this.#index = index;
  }

  /** True if there are no subscriptions, and therefore no open sockets. */
  get idle(): boolean {
    return this.#subscriptions.size === 0;
  }

  /** Adds a subscription, rolling back on failure. Throws KernelError (ENODEV/ENXIO if the link is gone). */
  subscribe(subscription: ClaimSubscription): void {
    this.#subscriptions.add(subscription);
    for (const address of subscription.addresses) {
      const byAddress = this.#byAddress[familyOf(address)];
      const others = byAddress.get(address);
      if (others === undefined) byAddress.set(address, new Set([subscription]));
      else others.add(subscription);
    }
    try {
      for (const family of familiesOf(subscription)) this.#startListening(family, subscription);
    } catch (error) {
      this.unsubscribe(subscription);
      throw error;
    }
  }

  /** Removes a subscription. Removing the last one closes the sockets in the background. */
  unsubscribe(subscription: ClaimSubscription): void {
    if (!this.#subscriptions.delete(subscription)) return;
    for (const address of subscription.addresses) {
      const byAddress = this.#byAddress[familyOf(address)];
      const others = byAddress.get(address);
      others?.delete(subscription);
      if (others?.size === 0) byAddress.delete(address);
    }
    if (!this.idle) {
      for (const family of familiesOf(subscription)) this.#stopListening(family, subscription);
      return;
    }
    for (const fd of this.#sockets.values()) void sys.closeAsync(fd); // also leaves the multicast groups
    this.#sockets.clear();
    this.#filters.clear();
  }

  /**
   * Sends a frame on the socket for `family`, dropping it if the kernel is out of buffers. Throws KernelError
   * (ENETDOWN if the link is down).
   */
  send(family: Family, frame: Uint8Array): void {
    const fd = this.#sockets.get(family);
    if (fd === undefined) return;
    unlessErrno(["ENOBUFS"], () => sys.sendNow(fd, frame, frame.length));
  }

  /** Delivers newly received claims to subscribers. Throws KernelError (ENETDOWN if the link went down). */
  read(): void {
    for (const fd of this.#sockets.values()) {
      for (let i = 0; i < maxFramesPerRead; i++) {
        const length = sys.recvNow(fd, received, `link ${this.#index}`);
        if (length === undefined) break;
        const claim = readClaim(received.subarray(0, length));
        if (claim !== undefined) this.#deliver(claim);
      }
    }
  }

  #deliver(claim: AddressClaim): void {
    const subscriptions = this.#byAddress[familyOf(claim.address)].get(claim.address) ?? [];
    for (const { onClaim } of [...subscriptions]) onClaim(claim);
  }

  #startListening(family: Family, subscription: ClaimSubscription): void {
    const fd = this.#sockets.get(family) ?? this.#open(family);
    this.#setFilter(family, fd);
    if (family === 6) for (const mac of solicitedNodes(subscription)) joinMulticast(fd, this.#index, mac);
  }

  #open(family: Family): number {
    // Protocol 0 keeps the socket from receiving anything until we attach the filter and bind it.
    const fd = inNetns(this.#netnsFd, () => sys.socket(AF_PACKET, sys.SOCK_RAW, 0));
    try {
      this.#setFilter(family, fd);
      const etherType = family === 4 ? ETH_P_ARP : ETH_P_IPV6;
      sys.bind(fd, linkLayerAddress(this.#index, etherType), `link ${this.#index}`);
      if (family === 6) joinMulticast(fd, this.#index, allNodesMac);
    } catch (error) {
      this.#filters.delete(family);
      void sys.closeAsync(fd);
      throw error;
    }
    this.#sockets.set(family, fd);
    return fd;
  }

  #stopListening(family: Family, subscription: ClaimSubscription): void {
    const fd = this.#sockets.get(family);
    if (fd === undefined) return;
    try {
      this.#setFilter(family, fd);
      if (family === 6) for (const mac of solicitedNodes(subscription)) leaveMulticast(fd, this.#index, mac);
    } catch (error) {
      // Ignore the error: the link is gone, or it never joined these multicast groups.
      if (!isKernelError(error)) throw error;
    }
  }

  #setFilter(family: Family, fd: number): void {
    const filter = claimFilter(this.#index, family, [...this.#byAddress[family].keys()]);
    if (this.#filters.get(family)?.equals(filter) === true) return;
    sys.attachFilter(fd, filter);
    this.#filters.set(family, filter);
  }
}

function familiesOf({ addresses }: ClaimSubscription): ReadonlySet<Family> {
  return new Set(addresses.map(familyOf));
}

function solicitedNodes({ addresses }: ClaimSubscription): readonly Uint8Array[] {
  return addresses.filter((address) => familyOf(address) === 6).map(solicitedNodeMac);
}
