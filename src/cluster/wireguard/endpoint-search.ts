import { contains, deepEqual, familyOf, type IpAddress } from "../../core/index.ts";
import type { WireguardPeerObject } from "../../linux/kernel/index.ts";
import type { WireguardEndpoint, WireguardPeer } from "../../linux/kernel/netlink/index.ts";
import type { NodeRecord } from "../records/records.ts";

// Timeouts are based on WireGuard's timers: https://www.wireguard.com/papers/wireguard.pdf, §6.
/** A reachable peer's kernel replies within 10 s, so after this long the endpoint is considered dead. */
const silentAfterMs = 12_000;
/** How long to try each endpoint. The kernel retries handshakes every 5 s. */
const attemptMs = 6000;
/** Session key lifetime. After the key expires, any received bytes come from failed handshakes. */
const keyLifetimeMs = 180_000;

/**
 * Returns a peer's candidate endpoints, best first. `seen` is the source endpoint observed by the leader,
 * which a peer behind NAT cannot know itself.
 */
export function endpointsOf(
  { wireguard }: NodeRecord,
  seen: WireguardEndpoint | undefined,
  own: NodeRecord,
): readonly WireguardEndpoint[] {
  if (wireguard === undefined) return [];
  const advertised = wireguard.addresses.map((address) => ({ address, port: wireguard.port }));
  const isOwn = (address: IpAddress) => address === own.wireguard?.address; // the same private address on another LAN
  const onLan = advertised.filter(({ address }) => own.subnets.some((subnet) => contains(subnet, address)));
  const families = own.wireguard?.addresses.map(familyOf) ?? [];
  const all = [...onLan, ...(seen === undefined ? [] : [seen]), ...advertised].filter(
    ({ address }) => families.includes(familyOf(address)) && !isOwn(address),
  );
  return all.filter((one, i) => all.findIndex((other) => deepEqual(one, other)) === i);
}

type Planned = NonNullable<WireguardPeerObject["search"]>;

/** Cycles through a peer's candidate endpoints until one works. Times are in monotonic ms. */
export class EndpointSearch {
  #planned: Planned;
  #receivedBytes: number;
  /** The last handshake's timestamp, and the monotonic time at which it was first observed. */
  #handshake: { readonly value: number; readonly time: number };
  #lastReceived: { readonly endpoint: WireguardEndpoint | undefined; readonly time: number } | undefined;
  #nextAttempt: number;

  /** `known` is the kernel's state for the peer. A peer with a past handshake starts out as active. */
  constructor([first]: readonly WireguardEndpoint[], known: WireguardPeer | undefined, now: number) {
    const { receivedBytes = 0, lastHandshake = 0 } = known ?? {};
    this.#planned = { endpoint: first, attempt: 0 };
    this.#receivedBytes = receivedBytes;
    this.#handshake = { value: lastHandshake, time: now };
    this.#lastReceived = lastHandshake === 0 ? undefined : { endpoint: undefined, time: now };
    this.#nextAttempt = now + (lastHandshake === 0 ? attemptMs : silentAfterMs);
  }

  /** The endpoint to configure. */
  get planned(): Planned {
    return this.#planned;
  }

  /** Whether the kernel recently received packets directly from the peer. A relay cannot fake this. */
  isActive(now: number): boolean {
    return this.#lastReceived !== undefined && now - this.#lastReceived.time < silentAfterMs;
  }

  /** Returns the source endpoint of the peer's packets, or undefined if none are arriving. */
  activeEndpoint(now: number): WireguardEndpoint | undefined {
    return this.isActive(now) ? this.#lastReceived?.endpoint : undefined;
  }

  /** Updates from the kernel's peer state, and moves to the next endpoint on timeout. */
  update(endpoints: () => readonly WireguardEndpoint[], peer: WireguardPeer | undefined, now: number): void {
    const { receivedBytes = 0, lastHandshake = 0, endpoint } = peer ?? {};
    if (lastHandshake !== this.#handshake.value) this.#handshake = { value: lastHandshake, time: now };
    const hasKeys = lastHandshake !== 0 && now - this.#handshake.time < keyLifetimeMs;
    if (hasKeys && receivedBytes !== this.#receivedBytes) {
      this.#lastReceived = { endpoint, time: now };
      this.#nextAttempt = now + silentAfterMs;
    }
    this.#receivedBytes = receivedBytes;
    if (now >= this.#nextAttempt) this.#tryNext(endpoints(), now);
  }

  #tryNext(endpoints: readonly WireguardEndpoint[], now: number): void {
    const { attempt, endpoint: tried } = this.#planned;
    // After losing a working endpoint, restart the search from the best candidate.
    const last = this.#lastReceived === undefined ? endpoints.findIndex((one) => deepEqual(one, tried)) : -1;
    const next = endpoints[(last + 1) % endpoints.length];
    if (next !== undefined) this.#planned = { endpoint: next, attempt: attempt + 1 };
    this.#lastReceived = undefined;
    this.#nextAttempt = now + attemptMs;
  }
}
