import { createHash } from "node:crypto";
import type { Controller, RemoteNews, RemoteRecord } from "../../cnm/index.ts";
import {
  type Clock,
  deepEqual,
  type Id,
  type IpAddress,
  isId,
  isIpv4,
  type Job,
  type Jobs,
  macFromIpv4,
} from "../../core/index.ts";
import type { Claims, ClusterFeature } from "../feature.ts";
import type { HostProbes } from "../host-probes.ts";
import type { ClusterNetwork, NodeRecord } from "../manager/records.ts";
import type { EntryText } from "../protocol.ts";
import type { DroppedEntries } from "./dropped-entries.ts";
import { believed } from "./endpoint-claims.ts";
import { readEntry } from "./endpoint-entry.ts";
import type { EndpointGossip } from "./endpoint-gossip.ts";
import type { NodeOverlay } from "./node-overlay.ts";
import type { NodeRecords } from "./node-records.ts";
import { SilentHosts } from "./silent-hosts.ts";

/** The parts of a node that {@link RemoteEndpoints} uses. */
export interface RemoteEndpointsInit {
  readonly records: NodeRecords;
  readonly controller: Controller;
  readonly clock: Clock;
  readonly overlay: NodeOverlay;
  readonly probes: HostProbes;
  readonly dropped: DroppedEntries;
  readonly jobs: Jobs;
  readonly features: readonly ClusterFeature[];
  readonly gossip: () => EndpointGossip | undefined;
}

/** How long gossip may not know a remote endpoint that this host knows, while it hears the endpoint's node, in ms. */
const missingMs = 2000;
/** After a comparison, the next one waits so many times as long. One short message can cause a comparison of thousands of entries. */
const pauseFactor = 4;
/** The longest such wait, in ms. The whole process may have stood still during the comparison. */
const longestPauseMs = 2000;
/** A comparison takes no further network after so many ms, and no further node with so many changes. The controller applies those in one piece. */
const slice = { ms: 50, changes: 1024 };

/** What has happened on a network since its last comparison. */
interface Due {
  /** The nodes whose entries have changed, the oldest first. */
  readonly nodes: Set<Id>;
  /** Whether all other nodes have to be compared too. */
  isWhole: boolean;
  /** The endpoints that have ended. */
  readonly ended: Set<Id>;
}

/**
 * Keeps the controller's remote endpoints as they should be. Gossip says which exist, and the managers' records say which of them
 * count. The endpoints of a node that gossip does not hear stay, and are found by name as long as its host answers.
 */
export class RemoteEndpoints {
  readonly #init: RemoteEndpointsInit;
  readonly #hosts: SilentHosts;
  readonly #job: Job;
  /** The networks that have to be compared, the oldest first. */
  readonly #due = new Map<Id, Due>();
  #isComparisonPlanned = false;
  /** Remote endpoints that gossip does not know, with the time since when, in ms. */
  readonly #missing = new Map<Id, number>();
  /** The ids of {@link localIdOf}, by the entries. Every check needs all of them. */
  readonly #local = new WeakMap<RemoteRecord, RemoteRecord>();
  /** The nodes of each network with a claim that the records contradict. The records may be a moment late. */
  #doubted = new Map<Id, Set<Id>>();
  /** What was read of the entries of goodbyes. Every comparison needs them. */
  readonly #read = new WeakMap<EntryText, RemoteRecord | string>();
  /** When gossip may cause the next comparison, in ms of the monotonic clock. */
  #nextComparison = 0;

  constructor(init: RemoteEndpointsInit) {
    this.#init = init;
    this.#hosts = new SilentHosts(init);
    this.#job = init.jobs.add("news of other nodes");
  }

  /** Takes a change of gossip; see EndpointGossipInit.onChange. Many changes arrive at once. */
  hear(network: Id, node: Id, ended?: string): void {
    const due = this.#dueOf(network);
    due.nodes.add(node);
    if (ended !== undefined) due.ended.add(localIdOf(network, node, ended));
    this.#compareSoon();
  }

  /**
   * Compares one network at once, or all networks as far as one comparison gets, and the others soon. An endpoint can end while this
   * host does not listen, and the records can change.
   */
  check(network?: Id): void {
    const ids = network === undefined ? this.#init.records.networks.map(({ id }) => id) : [network];
    for (const id of ids) this.#dueOf(id).isWhole = true;
    if (network === undefined) this.#compareDue([...this.#due.keys()], slice);
    else this.#compareDue(ids, { ms: Number.POSITIVE_INFINITY, changes: Number.POSITIVE_INFINITY });
  }

  /** Compares what did not count, because the managers have given out addresses. */
  checkDoubted(): void {
    const doubted = this.#doubted;
    this.#doubted = new Map();
    for (const [network, nodes] of doubted) for (const node of nodes) this.hear(network, node);
  }

  /** Probes the hosts of silent nodes, and hides the names of dead ones. Has to be called twice a second. */
  probe(): void {
    const { records, gossip, overlay } = this.#init;
    const silent = overlay.isOnAnyNetwork
      ? records.nodes.filter(({ id }) => gossip()?.isAlive(id) === false)
      : [];
    if (this.#hosts.look(silent)) this.check();
  }

  /**
   * Plans the ways to the spare IPv4 addresses of the other nodes, before this host's daemon ends. The containers that get them
   * meanwhile can then talk to this host's containers. The next start removes what gossip does not know. Never rejects.
   */
  async anticipate(): Promise<void> {
    const { records, controller, gossip } = this.#init;
    const news = records.networks
      .filter(({ id, driver }) => driver === "overlay" && gossip()?.isOn(id))
      .flatMap(({ id: network }) => {
        const used = new Set(controller.remotes(network).flatMap(({ addresses }) => addresses));
        return records.addresses.of(network).flatMap(({ holder, address }): RemoteNews[] => {
          const node = records.node(holder);
          if (node === undefined || node === records.own || used.has(address) || !isIpv4(address)) return [];
          const way = { addresses: [address], macAddress: macFromIpv4(address), vtep: node.vtep };
          return [
            {
              news: "endpoint",
              endpoint: { id: localIdOf(network, holder, address), network, node: holder, names: [], ...way },
            },
          ];
        });
      });
    await controller.hear(news).catch(() => {}); // the controller is closed
  }

  /**
   * Ends all remote endpoints, so that the tunnels take no more packets. The nodes do not keep their containers from the tunnel of a
   * host that was removed. Never rejects.
   */
  forgetAll(): Promise<void> {
    const { records, controller } = this.#init;
    const remotes = records.networks.flatMap(({ id }) => controller.remotes(id));
    return this.#apply(remotes.map(({ id }) => ({ news: "end", id })));
  }

  /** Returns the endpoints that this host and the others have on a network, as far as they count and answer. */
  all(network: Id): readonly RemoteRecord[] {
    const { records, gossip } = this.#init;
    const record = records.networks.find(({ id }) => id === network);
    const heard = byNode(gossip()?.endpoints(network) ?? []);
    if (record === undefined) return [];
    return records.nodes.flatMap((node) => {
      const entries =
        heard.get(node.id) ?? (this.#hosts.isDead(node.id) ? [] : this.#leftBehind(network, node.id));
      return this.#believed(record, { node, endpoints: entries, previous: [], refuse: () => {} });
    });
  }

  /** Keeps exactly the peers that this host needs for encrypted networks. Returns whether they have changed. */
  keepPeers(coming: readonly RemoteRecord[] = [], going: ReadonlySet<Id> = new Set()): boolean {
    const { records, controller, overlay } = this.#init;
    const { peers } = overlay;
    const { revision } = peers;
    if (overlay.isEncrypting) {
      const staying = [...records.encrypted]
        .flatMap((id) => controller.remotes(id))
        .filter(({ id }) => !going.has(id));
      peers.keepOnly(new Set(records.nodes.map(({ vtep }) => vtep)));
      peers.meet(
        [...staying, ...coming].flatMap(({ node, network, vtep, epoch }) =>
          epoch !== undefined && records.encrypted.has(network) && records.node(node)?.vtep === vtep
            ? [{ vtep, epoch }]
            : [],
        ),
      );
    } else peers.end();
    return peers.revision !== revision;
  }

  #dueOf(network: Id): Due {
    const due = this.#due.get(network) ?? { nodes: new Set(), isWhole: false, ended: new Set() };
    this.#due.set(network, due);
    return due;
  }

  /** Plans the next comparison. With `applied`, it waits until the controller has done so, and lets all other work go first. */
  #compareSoon(applied?: Promise<void>): void {
    if (this.#isComparisonPlanned) return;
    this.#isComparisonPlanned = true;
    const { clock } = this.#init;
    const compare = () => {
      this.#isComparisonPlanned = false;
      const began = clock.monotonic();
      void this.#job.attempt(() => this.#compareDue([...this.#due.keys()], slice)); // it runs at once
      const now = clock.monotonic();
      this.#nextComparison = now + Math.min(longestPauseMs, pauseFactor * (now - began));
    };
    const waitMs = () => this.#nextComparison - clock.monotonic();
    if (applied === undefined && waitMs() < 1) queueMicrotask(compare);
    else
      void Promise.resolve(applied)
        .then(() => clock.sleep(Math.max(1, waitMs())))
        .then(compare);
  }

  /** Compares what is due, up to `most`, and at least one node. One short message can change all nodes on all networks. */
  #compareDue(networks: readonly Id[], most: typeof slice): void {
    let news: readonly RemoteNews[] = [];
    try {
      for (const ofNode of this.#compare(networks, most.ms)) {
        news = news.concat(ofNode);
        if (news.length >= most.changes) break;
      }
    } finally {
      const applied = this.#apply(news);
      if (this.#due.size > 0) this.#compareSoon(applied);
    }
  }

  /** Yields what the controller has to hear about each node that is due on these networks. What the caller does not take stays due. */
  *#compare(networks: readonly Id[], mostMs: number): Iterable<readonly RemoteNews[]> {
    const { records, controller, clock } = this.#init;
    const end = clock.monotonic() + mostMs;
    const gossip = this.#init.gossip();
    const byId = new Map(records.networks.map((record) => [record.id, record]));
    for (const network of networks) {
      const [record, due] = [byId.get(network), this.#due.get(network)];
      this.#due.delete(network);
      if (gossip === undefined || record === undefined || due === undefined) continue;
      const known = byNode(controller.remotes(network));
      const heard = byNode(gossip.endpoints(network));
      const { nodes } = due;
      if (due.isWhole)
        for (const id of [...known.keys(), ...heard.keys(), ...[...records.goodbyes.keys()].filter(isId)])
          nodes.add(id);
      try {
        for (const id of nodes) {
          nodes.delete(id);
          const former = known.get(id) ?? [];
          const node = records.node(id); // a removed node may still talk, and a new node is heard as soon as its record has arrived
          const isHeard = node !== undefined && id !== records.own?.id && gossip.isOn(network);
          const remembered = former.filter((one) => !due.ended.has(one.id));
          const desired = isHeard ? this.#desired(gossip, record, node, heard.get(id) ?? [], remembered) : [];
          yield this.#newsOf(former, desired);
        }
      } finally {
        if (nodes.size > 0) this.#due.set(network, { ...due, isWhole: false }); // after the other networks
      }
      if (clock.monotonic() > end) return;
    }
  }

  /** Returns what turns a node's former endpoints into the desired ones. */
  #newsOf(before: readonly RemoteRecord[], desired: readonly RemoteRecord[]): readonly RemoteNews[] {
    const former = new Map(before.map((one) => [one.id, one]));
    const news = desired.filter((endpoint) => !deepEqual(former.get(endpoint.id), endpoint));
    for (const endpoint of desired) former.delete(endpoint.id);
    for (const gone of former.keys()) this.#missing.delete(gone);
    return [
      ...Array.from(former.keys(), (gone) => ({ news: "end", id: gone }) as const),
      ...news.map((endpoint) => ({ news: "endpoint", endpoint }) as const),
    ];
  }

  /** Returns the endpoints of one node that the controller should have. */
  #desired(
    gossip: EndpointGossip,
    network: ClusterNetwork,
    node: NodeRecord,
    heard: readonly RemoteRecord[],
    remembered: readonly RemoteRecord[],
  ): readonly RemoteRecord[] {
    const entries = heard.length > 0 ? heard : this.#leftBehind(network.id, node.id);
    const told = new Map(entries.map((entry) => this.#withLocalId(entry)).map((one) => [one.id, one]));
    for (const id of told.keys()) this.#missing.delete(id);
    // After a restart, gossip first has to hear of all endpoints again.
    const isComplete = gossip.isAlive(node.id) && !gossip.isWaiting(network.id);
    const kept = remembered.filter(({ id }) => !told.has(id) && !this.#isGone(id, isComplete));
    const refuse = (endpoint: RemoteRecord, why: string) => {
      if (!told.has(endpoint.id) || heard.length === 0) return; // it was true when the node said it
      this.#init.dropped.addContradicted(node.id, why, endpoint);
      this.#doubted.set(network.id, (this.#doubted.get(network.id) ?? new Set<Id>()).add(node.id));
    };
    const endpoints = [...told.values(), ...kept];
    const counted = this.#believed(network, { node, endpoints, previous: remembered, refuse });
    if (heard.length === 0 && this.#hosts.isDead(node.id)) {
      // A host that has shut down may come up without its guard. Without endpoints, it is no peer of the tunnels.
      const hasShutDown = this.#init.records.goodbyes.get(node.id)?.Reason === "shutdown";
      return hasShutDown ? [] : counted.map((one) => ({ ...one, silent: true }));
    }
    const hasFailed = heard.length === 0 && gossip.hasFailed(node.id);
    const isAway = hasFailed || this.#init.records.goodbyes.has(node.id);
    return isAway ? counted.map((one) => ({ ...one, away: true })) : counted;
  }

  #isGone(endpoint: Id, isComplete: boolean): boolean {
    const now = this.#init.clock.monotonic();
    const since = isComplete ? (this.#missing.get(endpoint) ?? now) : now;
    if (isComplete) this.#missing.set(endpoint, since);
    else this.#missing.delete(endpoint);
    return now - since >= missingMs;
  }

  /** Returns the endpoints that a node has named in its goodbye. This host may not have listened before. */
  #leftBehind(network: Id, node: Id): readonly RemoteRecord[] {
    return (this.#init.records.goodbyes.get(node)?.Endpoints ?? [])
      .filter(({ Network }) => Network === network)
      .map((entry) => {
        const read = this.#read.get(entry) ?? readEntry(network, node, entry.Key, entry.Value);
        this.#read.set(entry, read);
        return read;
      })
      .filter((read) => typeof read !== "string");
  }

  /** Returns what counts of a node's endpoints: first by the cluster's records, then by those of each feature. */
  #believed(network: ClusterNetwork, claims: Omit<Claims, "records" | "network">): readonly RemoteRecord[] {
    const { records, features } = this.#init;
    const holderOf = (address: IpAddress) => records.addresses.holderOf(network.id, address);
    let endpoints = believed(claims.endpoints, { node: claims.node, network, holderOf }, claims.refuse);
    for (const feature of features)
      endpoints = feature.checkClaims?.({ ...claims, records, network: network.id, endpoints }) ?? endpoints;
    return endpoints;
  }

  #withLocalId(entry: RemoteRecord): RemoteRecord {
    const local = this.#local.get(entry) ?? { ...entry, id: localIdOf(entry.network, entry.node, entry.id) };
    this.#local.set(entry, local);
    return local;
  }

  /** Resolves when the controller has applied the news. Never rejects. */
  #apply(news: readonly RemoteNews[]): Promise<void> {
    if (news.length === 0) return Promise.resolve();
    const { controller, records } = this.#init;
    const coming = news.flatMap((one) => (one.news === "endpoint" ? [one.endpoint] : []));
    const going = new Set(news.map((one) => (one.news === "endpoint" ? one.endpoint.id : one.id)));
    // The host can encrypt before it finds the endpoints.
    if (coming.some(({ network }) => records.encrypted.has(network)) && this.keepPeers(coming, going))
      controller.planHost("encryption").catch(() => {}); // the next update tries again, and reports the error
    return controller.hear(news).catch(() => {}); // the controller is closed
  }
}

/** Returns the id that a remote endpoint has on this host. Its node chooses the key, and must not meet the id of anything else. */
function localIdOf(network: Id, node: Id, key: string): Id {
  return createHash("sha256").update(`${network} ${node} ${key}`).digest("hex") as Id; // 64 hexadecimal digits
}

function byNode(endpoints: readonly RemoteRecord[]): ReadonlyMap<Id, readonly RemoteRecord[]> {
  const groups = new Map<Id, RemoteRecord[]>();
  for (const endpoint of endpoints) {
    const group = groups.get(endpoint.node) ?? [];
    group.push(endpoint);
    groups.set(endpoint.node, group);
  }
  return groups;
}
