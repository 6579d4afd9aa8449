import { contains, deepEqual, familyOf, type IpAddress } from "../../core/index.ts";
import type { WireguardPeerObject } from "../../kernel/index.ts";
import type { WireguardEndpoint, WireguardPeer } from "../../kernel/netlink/index.ts";
import type { NodeRecord } from "../manager/records.ts";

// The times follow from WireGuard's own: https://www.wireguard.com/papers/wireguard.pdf, §6.
/** A kernel answers packets within 10 s, also without its daemon. After so many ms of silence, the peer is somewhere else. */
const silentAfterMs = 12_000;
/** The kernel tries a handshake every 5 s. Each endpoint gets so many ms. */
const attemptMs = 6000;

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
  #heard: { readonly endpoint: WireguardEndpoint | undefined; readonly time: number } | undefined;
  #nextAttempt: number;

  /** `known` is what the kernel has of the peer from before this daemon's start. */
  constructor([first]: readonly WireguardEndpoint[], known: WireguardPeer | undefined, now: number) {
    this.#planned = { endpoint: first, attempt: 0 };
    this.#receivedBytes = known?.receivedBytes ?? 0;
    this.#nextAttempt = now + (this.#receivedBytes > 0 ? silentAfterMs : attemptMs);
  }

  /** The endpoint for the plan. */
  get planned(): Planned {
    return this.#planned;
  }

  /** Returns from where the peer's packets come. Undefined while none do. */
  heardFrom(now: number): WireguardEndpoint | undefined {
    return this.#heard !== undefined && now - this.#heard.time < silentAfterMs
      ? this.#heard.endpoint
      : undefined;
  }

  /** Takes what the kernel says about the peer now. After a silence, plans the next one of `endpoints`. */
  follow(endpoints: () => readonly WireguardEndpoint[], peer: WireguardPeer | undefined, now: number): void {
    const { receivedBytes = 0, endpoint } = peer ?? {};
    if (receivedBytes > 0 && receivedBytes !== this.#receivedBytes) {
      this.#heard = { endpoint, time: now };
      this.#nextAttempt = now + silentAfterMs;
    }
    this.#receivedBytes = receivedBytes;
    if (now < this.#nextAttempt) return;
    const all = endpoints();
    // The search begins with the best endpoint. After a success, the last one that it has tried says nothing.
    const { attempt, endpoint: tried } = this.#planned;
    const last = this.#heard === undefined ? all.findIndex((one) => deepEqual(one, tried)) : -1;
    const next = all[(last + 1) % all.length];
    if (next !== undefined) this.#planned = { endpoint: next, attempt: attempt + 1 };
    this.#heard = undefined;
    this.#nextAttempt = now + attemptMs;
  }
}
