import { createSecretKey, type KeyObject } from "node:crypto";
import { type Clock, type Id, prefixOf, waitUntil } from "../../core/index.ts";
import { directWay, type Relay, type Way, type Wireguard } from "../../drivers/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import type { WireguardEndpoint, WireguardPeer } from "../../kernel/netlink/index.ts";
import { hostAddressOf, type NodeRecord, nodeTable } from "../manager/records.ts";
import { wireguardMtuOf } from "../node/node-facts.ts";
import type { NodeRecords } from "../node/node-records.ts";
import { EndpointSearch, endpointsOf } from "./endpoint-search.ts";
import { seenTable } from "./seen-table.ts";
import { Ways } from "./ways.ts";
import type { WireguardNetwork } from "./wireguard-network.ts";

/** The parts of a node that {@link WireguardPeers} uses. */
export interface WireguardPeersInit {
  readonly records: NodeRecords;
  readonly facts: HostFacts;
  readonly network: Pick<WireguardNetwork, "wireguardPeers">;
  readonly clock: Clock;
}

/** What this node has found out about another one. */
export interface Peer {
  readonly node: NodeRecord;
  readonly ways: Ways;
  readonly search: EndpointSearch;
}

/** How this node reaches another one. */
export interface PeerStatus {
  readonly node: NodeRecord;
  /** The node that carries the traffic. Undefined for the direct way. */
  readonly relay: NodeRecord | undefined;
  /** Whether the probes of this way pass. They need both daemons. */
  readonly isUp: boolean;
  /** From where the node's own packets come. Undefined while none do. */
  readonly heardFrom: WireguardEndpoint | undefined;
  /** Where this node looks for it. */
  readonly endpoints: readonly WireguardEndpoint[];
}

/** How long a new node waits for its first way, and then for the others, in ms. A handshake that comes too early is repeated after 5 s. */
const firstWayMs = 14_000;
const otherWaysMs = 10_000;
/** How long the list of the host's bridges to its LANs counts, in ms. Reading it takes a request for each bridge. */
const uplinksLastMs = 10_000;

/** Returns `direct`, or `relay NAME`. With `(silent)` after it, neither the probes nor the kernel show that the way works. */
export function wayText({ relay, isUp, heardFrom }: PeerStatus): string {
  const isSilent = !isUp && (relay !== undefined || heardFrom === undefined);
  return `${relay === undefined ? "direct" : `relay ${relay.hostname}`}${isSilent ? " (silent)" : ""}`;
}

function relaysAmong(nodes: readonly NodeRecord[]): readonly Relay[] {
  return nodes
    .flatMap(({ number, relayBlock: block }) => (block === undefined ? [] : { number, block }))
    .sort((a, b) => a.number - b.number);
}

/**
 * The other nodes as peers of this host's WireGuard link, each with its way and its endpoint. None of this is in the store: a daemon that
 * starts takes the ways from the kernel, and so changes nothing.
 */
export class WireguardPeers {
  readonly #init: WireguardPeersInit;
  /** The peers and the relays, and the records from which they follow. */
  #state:
    | {
        readonly basis: object;
        readonly own: Id;
        readonly peers: ReadonlyMap<Id, Peer>;
        readonly relays: readonly Relay[];
      }
    | undefined;
  #key: { readonly text: string; readonly object: KeyObject } | undefined;
  #uplinks: { readonly time: number; readonly bridges: readonly string[] } | undefined;

  constructor(init: WireguardPeersInit) {
    this.#init = init;
  }

  /** Returns the other nodes by their ids. Returns none without WireGuard. Throws KernelError. */
  get all(): ReadonlyMap<Id, Peer> {
    return this.#current().peers;
  }

  /** The numbers of all relays. */
  get relays(): readonly Way[] {
    return this.#current().relays.map(({ number }) => number);
  }

  /** Returns the relays that can be between this node and another one. */
  relaysTo({ number }: NodeRecord): readonly Way[] {
    return this.relays.filter((relay) => relay !== number && relay !== this.#init.records.own?.number);
  }

  /** Returns the link as it should be now. Undefined without WireGuard, and until the first records have arrived. Throws KernelError. */
  desired(): Wireguard | undefined {
    const { records, facts } = this.#init;
    const { own, fabric, member } = records;
    if (
      own?.wireguard === undefined ||
      member?.wireguard === undefined ||
      fabric?.wireguardSubnet === undefined
    )
      return undefined;
    const { privateKey: text, port } = member.wireguard;
    if (this.#key?.text !== text) this.#key = { text, object: createSecretKey(text, "base64") };
    return {
      subnet: fabric.wireguardSubnet,
      number: own.number,
      port,
      publicKey: own.wireguard.key,
      privateKey: this.#key.object,
      mtu: wireguardMtuOf(facts, hostAddressOf(own)),
      uplinkBridges: this.#uplinkBridges(),
      relays: this.#current().relays,
      peers: Array.from(this.all.values(), ({ node, ways, search }) => ({
        number: node.number,
        publicKey: node.wireguard?.key ?? "",
        search: search.planned,
        way: ways.chosen,
      })),
    };
  }

  /** Chooses the ways, and further endpoints for the peers that the kernel does not hear. Throws KernelError. */
  choose(): void {
    const known = this.#inKernel();
    const now = this.#init.clock.monotonic();
    for (const { node, ways, search } of this.all.values()) {
      search.follow(() => this.#endpointsOf(node), known.get(node.wireguard?.key), now);
      ways.choose(this.relaysTo(node), now);
    }
  }

  /** Undefined for this node itself, and without WireGuard. */
  statusOf(id: Id): PeerStatus | undefined {
    const peer = this.all.get(id);
    if (peer === undefined) return undefined;
    const { node, ways, search } = peer;
    const now = this.#init.clock.monotonic();
    return {
      node,
      relay: this.#init.records.nodes.find(({ number }) => number === ways.chosen),
      isUp: ways.isUp(ways.chosen, now),
      heardFrom: search.heardFrom(now),
      endpoints: this.#endpointsOf(node),
    };
  }

  /** Returns {@link statusOf} for all peers. */
  statuses(): readonly PeerStatus[] {
    return [...this.all.keys()].flatMap((id) => this.statusOf(id) ?? []);
  }

  /** Waits until this new node reaches a relay, and then a little longer for all other nodes. Returns at once without WireGuard. */
  async untilConnected(): Promise<void> {
    const reached = () =>
      this.statuses()
        .filter(({ isUp }) => isUp)
        .map(({ node }) => node.number);
    const wait = (withinMs: number, isDone: () => boolean) =>
      waitUntil(this.#init.clock, { withinMs, everyMs: 100 }, isDone);
    const reachesRelay = () =>
      this.all.size === 0 || reached().some((number) => this.relays.includes(number));
    await wait(firstWayMs, reachesRelay);
    if (reachesRelay()) await wait(otherWaysMs, () => reached().length === this.all.size);
  }

  #current() {
    const { records, clock } = this.#init;
    const basis = records.all(nodeTable);
    if (this.#state?.basis === basis) return this.#state;
    const { own, nodes } = records;
    if (own?.wireguard === undefined) return { peers: new Map<Id, Peer>(), relays: [] };
    const known = this.#inKernel();
    const relays = nodes.filter(({ relayBlock }) => relayBlock !== undefined);
    const peerFor = (node: NodeRecord): Peer => {
      const former = this.#state?.own === own.id ? this.#state.peers.get(node.id) : undefined;
      if (former !== undefined) return { ...former, node };
      const carries = ({ wireguard }: NodeRecord) =>
        known.get(wireguard?.key)?.allowedIps.includes(prefixOf(node.address, 32));
      const way = relays.find((relay) => relay !== node && carries(relay))?.number ?? directWay;
      const search = new EndpointSearch(
        this.#endpointsOf(node),
        known.get(node.wireguard?.key),
        clock.monotonic(),
      );
      return { node, ways: new Ways(own.number < node.number, way, (now) => search.isHeard(now)), search };
    };
    const peers = new Map(nodes.filter((node) => node !== own).map((node) => [node.id, peerFor(node)]));
    this.#state = { basis, own: own.id, peers, relays: relaysAmong(nodes) };
    for (const { node, ways } of peers.values()) ways.choose(this.relaysTo(node), clock.monotonic()); // a relay may have gone
    return this.#state;
  }

  #uplinkBridges(): readonly string[] {
    const time = this.#init.clock.monotonic();
    if (this.#uplinks === undefined || time - this.#uplinks.time >= uplinksLastMs)
      this.#uplinks = { time, bridges: this.#init.facts.uplinkBridges() };
    return this.#uplinks.bridges;
  }

  #inKernel(): ReadonlyMap<string | undefined, WireguardPeer> {
    return new Map(this.#init.network.wireguardPeers().map((peer) => [peer.publicKey, peer]));
  }

  #endpointsOf(node: NodeRecord): readonly WireguardEndpoint[] {
    const { records } = this.#init;
    return records.own === undefined ? [] : endpointsOf(node, records.get(seenTable, node.id), records.own);
  }
}
