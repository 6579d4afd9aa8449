import { contains, deepEqual, familyOf, type IpAddress } from "../../core/index.ts";
import type { WireguardPeerObject } from "../../kernel/index.ts";
import type { WireguardEndpoint, WireguardPeer } from "../../kernel/netlink/index.ts";
import type { NodeRecord } from "../manager/records.ts";

// The times follow from WireGuard's own: https://www.wireguard.com/papers/wireguard.pdf, §6.
/** A kernel answers packets within 10 s, also without its daemon. After so many ms of silence, the peer is somewhere else. */
const silentAfterMs = 12_000;
/** The kernel tries a handshake every 5 s. Each endpoint gets so many ms. */
const attemptMs = 6000;
/** Keys end after so many ms. If no handshake has followed, then the peer's bytes are attempts whose answers get lost. */
const keysLastMs = 180_000;

/**
 * Returns where this node may reach another one, the most promising endpoint first. `seen` is from where the leader gets that node's
 * packets: behind a NAT, the node itself does not know that.
 */
export function endpointsOf(
  { wireguard }: NodeRecord,
  seen: WireguardEndpoint | undefined,
  own: NodeRecord,
): readonly WireguardEndpoint[] {
  if (wireguard === undefined) return [];
  const named = wireguard.addresses.map((address) => ({ address, port: wireguard.port }));
  const isOwn = (address: IpAddress) => address === own.wireguard?.address; // the same private address on another LAN
  const onLan = named.filter(({ address }) => own.subnets.some((subnet) => contains(subnet, address)));
  const families = own.wireguard?.addresses.map(familyOf) ?? [];
  const all = [...onLan, ...(seen === undefined ? [] : [seen]), ...named].filter(
    ({ address }) => families.includes(familyOf(address)) && !isOwn(address),
  );
  return all.filter((one, i) => all.findIndex((other) => deepEqual(one, other)) === i);
}

type Planned = NonNullable<WireguardPeerObject["search"]>;

/** Tries the endpoints of one peer in turn, while the kernel hears nothing of it. All times are in ms of the monotonic clock. */
export class EndpointSearch {
  #planned: Planned;
  #receivedBytes: number;
  /** The kernel's time of the last handshake, and when this daemon has first seen it. The host's clock may jump. */
  #handshake: { readonly value: number; readonly time: number };
  #heard: { readonly endpoint: WireguardEndpoint | undefined; readonly time: number } | undefined;
  #nextAttempt: number;

  /** `known` is what the kernel has of the peer from before this daemon's start. Until it has stayed silent, it counts as heard. */
  constructor([first]: readonly WireguardEndpoint[], known: WireguardPeer | undefined, now: number) {
    const { receivedBytes = 0, lastHandshake = 0 } = known ?? {};
    this.#planned = { endpoint: first, attempt: 0 };
    this.#receivedBytes = receivedBytes;
    this.#handshake = { value: lastHandshake, time: now };
    this.#heard = lastHandshake === 0 ? undefined : { endpoint: undefined, time: now };
    this.#nextAttempt = now + (lastHandshake === 0 ? attemptMs : silentAfterMs);
  }

  /** The endpoint for the plan. */
  get planned(): Planned {
    return this.#planned;
  }

  /** Whether the kernel exchanges packets with the peer directly. No relay can forge that, and it needs no daemon there. */
  isHeard(now: number): boolean {
    return this.#heard !== undefined && now - this.#heard.time < silentAfterMs;
  }

  /** Returns from where the peer's packets come. Undefined while none do. */
  heardFrom(now: number): WireguardEndpoint | undefined {
    return this.isHeard(now) ? this.#heard?.endpoint : undefined;
  }

  /** Takes what the kernel says about the peer now. After a silence, plans the next one of `endpoints`. */
  follow(endpoints: () => readonly WireguardEndpoint[], peer: WireguardPeer | undefined, now: number): void {
    const { receivedBytes = 0, lastHandshake = 0, endpoint } = peer ?? {};
    if (lastHandshake !== this.#handshake.value) this.#handshake = { value: lastHandshake, time: now };
    const hasKeys = lastHandshake !== 0 && now - this.#handshake.time < keysLastMs;
    if (hasKeys && receivedBytes !== this.#receivedBytes) {
      this.#heard = { endpoint, time: now };
      this.#nextAttempt = now + silentAfterMs;
    }
    this.#receivedBytes = receivedBytes;
    if (now >= this.#nextAttempt) this.#tryNext(endpoints(), now);
  }

  #tryNext(endpoints: readonly WireguardEndpoint[], now: number): void {
    const { attempt, endpoint: tried } = this.#planned;
    // The search begins with the best endpoint. After a success, the last one that it has tried says nothing.
    const last = this.#heard === undefined ? endpoints.findIndex((one) => deepEqual(one, tried)) : -1;
    const next = endpoints[(last + 1) % endpoints.length];
    if (next !== undefined) this.#planned = { endpoint: next, attempt: attempt + 1 };
    this.#heard = undefined;
    this.#nextAttempt = now + attemptMs;
  }
}
